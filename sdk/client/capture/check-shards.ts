import { accessSync, constants } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { type Observation, RECORD_PAGE_SHARDS, type ShardRecord } from '#contract/agent/watch-record.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { belongsToMachine, comparedListing } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import type { Mounts } from '#runtime/os/mounts.ts';

import { retrying } from '../follow.ts';
import type { GridClient } from '../grid-client.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { type CheckedShard, type Difference, isMarked } from './checked-shard.ts';
import { besideOriginal, movedFile } from './moved-files.ts';
import { SecretFiles } from './secret-files.ts';
import { isOrdinary, UserDisk } from './user-disk.ts';

/**
 * Compares the records of captured shards with the user's disk. Every difference marks its shard, except for what belongs to the machine and
 * what the client withholds (decision 0113).
 */

type CheckedReport = Pick<ShardReport, 'shard' | 'seconds' | 'output' | 'device'>;

export class ShardChecker {
  readonly disk: UserDisk;
  readonly #origin: JobOrigin;
  readonly #originals: ReadonlyMap<string, string>;
  readonly #secrets = new SecretFiles([], []);
  readonly #known = new Map<string, Difference | undefined>();

  constructor(origin: JobOrigin, home = homedir(), mounts?: Mounts) {
    this.#origin = origin;
    this.#originals = new Map(origin.moved);
    this.disk = new UserDisk(origin.root, home, origin.outFolders, mounts);
  }

  /** Returns those of these consecutive shards of which there is something to say. */
  async checkPage(
    client: Pick<GridClient, 'shardRecords'>,
    job: string,
    reports: readonly CheckedReport[],
    signal?: AbortSignal,
  ): Promise<CheckedShard[]> {
    const checked: CheckedShard[] = [];
    for (let at = 0; at < reports.length; at += RECORD_PAGE_SHARDS) {
      const page = reports.slice(at, at + RECORD_PAGE_SHARDS);
      const records = await retrying(() => client.shardRecords(job, page[0]?.shard ?? 0, signal), signal);
      checked.push(
        ...page.map((report) =>
          this.check(
            report,
            records.filter(({ shard }) => shard === report.shard),
          ),
        ),
      );
    }
    return checked.filter((shard) => isMarked(shard) || shard.withheld.length > 0 || shard.isPartial);
  }

  /** A shard with a result is judged by its successful attempts, and any other by its failed ones. */
  check({ shard, seconds, output, device }: CheckedReport, records: readonly Omit<ShardRecord, 'shard'>[]): CheckedShard {
    const failed = output === null;
    const counted = records.filter((record) => record.failed === failed);
    const observations = counted.flatMap((record) => record.observations);
    const differences = [...new Set(observations.flatMap((each) => this.#differenceOf(each) ?? [])), ...this.#beside(shard, observations)];
    const isWithheld = ({ kind }: Difference): boolean => !['entry', 'listing', 'remote'].includes(kind);
    const isRecorded = failed || counted.some((record) => record.device === device);
    return {
      shard,
      seconds,
      failed,
      misses: differences.filter((each) => !isWithheld(each)),
      withheld: differences.filter(isWithheld),
      gap: isRecorded ? observations.find(([kind]) => kind === 'incomplete')?.[1] : 'unrecorded',
      isPartial: counted.some((record) => !record.observations.some(([kind]) => kind === 'checked')),
    };
  }

  /** No repair can put these where the shard looks for them. */
  #beside(shard: number, observations: readonly Observation[]): Difference[] {
    const lookups = observations.filter(([kind]) => kind === 'missing' || kind === 'listing');
    const name = lookups.length === 0 ? undefined : this.#origin.shardFiles[shard];
    if (name === undefined) return [];
    const placed = path.join(this.#origin.root, name);
    const moved = movedFile(placed, this.#originals.get(name) ?? placed);
    return lookups.flatMap(([kind, named, detail]): Difference[] => {
      const location = moved && this.disk.find(named) === undefined ? besideOriginal(moved, named) : undefined;
      const isMissed = location !== undefined && this.#differenceOf([kind, location, detail]) !== undefined;
      return isMissed ? [{ kind: 'beside', location, named }] : [];
    });
  }

  #differenceOf(observation: Observation): Difference | undefined {
    const key = observation.join('\0');
    if (!this.#known.has(key)) this.#known.set(key, this.#compare(observation));
    return this.#known.get(key);
  }

  #compare([kind, subject, detail]: Observation): Difference | undefined {
    if (!['missing', 'created', 'replaced', 'unsent', 'listing'].includes(kind)) return undefined;
    const named = path.resolve(this.#origin.root, subject);
    const entry = belongsToMachine(named) ? undefined : this.disk.entryAt(named);
    if (entry === 'remote') return { kind: 'remote', location: named, named };
    if (entry === undefined) return kind === 'unsent' ? { kind: 'entry', location: named, named } : undefined;
    const { real: location, stats } = entry;
    if (belongsToMachine(location) || !isOrdinary(stats)) return undefined;
    if (kind === 'listing') {
      const names = this.disk.entriesIn(location)?.map(({ name }) => name);
      return names === undefined || sha256Of(comparedListing(location, names)) === detail ? undefined : { kind, location, named };
    }
    // Locally too, the command would have replaced the file.
    if (kind === 'replaced' && stats.isFile()) return undefined;
    if ((kind === 'created' || kind === 'replaced') && this.disk.isWrittenByCli(location))
      return stats.isDirectory() && stats.birthtimeMs < this.#origin.packedAt ? { kind: 'results', location, named } : undefined;
    if (this.#secrets.hasAt(location)) return { kind: 'secret', location, named };
    const isUnreadable = stats.isFile() && ifPossible(() => (accessSync(location, constants.R_OK), true)) === undefined;
    return { kind: isUnreadable ? 'unreadable' : 'entry', location, named };
  }
}
