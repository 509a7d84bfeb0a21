import { bundlesOf } from '#contract/jobs/job-sources.ts';
import { inputOf, mapShardCount } from '#contract/jobs/job-spec.ts';
import { shardCommandOf } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { type GivenFile, staleOutputCheck, startsBuildTool } from '#contract/jobs/stale-outputs.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import type { ByteRange, Objects } from '#runtime/objects/objects.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { TableRows } from '../attempts/table-rows.ts';
import type { VoteSource } from '../evidence/proving-votes.ts';
import { smallOutputs } from '../small-outputs.ts';
import { listBundle } from '../views/job-files.ts';

/** The job ends only after this check, which may read two listings for each shard. */
const MAX_CHECKED_SHARDS = 1_000;

interface Stores {
  readonly store: VoteSource & Pick<Store, 'shardsOf'>;
  readonly objects: Objects;
}

/**
 * The warning for the first shard whose declared output may be stale because its files had equal modification times, or null. The
 * coordinator checks this, because reused results need it too.
 */
export async function unchangedOutputWarning({ store, objects }: Stores, job: JobRow): Promise<string | null> {
  const { spec } = job;
  const { shards, fileTimes, received } = spec;
  const isOwnReceived = received?.each !== undefined || 'inputs' in shards;
  if (spec.outputs === undefined || spec.open !== undefined || (fileTimes !== undefined && received === undefined && !isOwnReceived))
    return null;
  // Each object of a bucket has its own time.
  if (received?.times !== undefined && received.sources.length === 0 && (fileTimes !== undefined || spec.bundles === undefined))
    return null;

  async function listingOf({ sha256 }: ObjectRef, range?: ByteRange, bytes?: Uint8Array): Promise<readonly Entry[]> {
    const source = bytes === undefined ? (await objects.open(sha256, range))?.stream : [bytes];
    return readFileSet(source ?? [], ({ entries }) => entries);
  }

  async function ownFiles(index: number, row: TableRow | null): Promise<readonly GivenFile[]> {
    if (fileTimes !== undefined && !isOwnReceived) return [];
    const input = 'inputs' in shards && shards.extract === true ? inputOf(spec, index) : undefined;
    if (input !== undefined) return listingOf(input);
    if (!('table' in shards) || shards.table.placeFiles !== true || row?.path === undefined || row.data === undefined) return [];
    const { pack, offset, size, sha256 } = row.data;
    const object = row.extract === true ? shards.table.packs[pack] : undefined;
    return object === undefined ? [{ path: row.path, sha256 }] : listingOf(object, { first: offset, last: offset + size - 1 });
  }

  // With file times, only the outputs of other jobs have equal times.
  const shared: (readonly Entry[])[] = [];
  const bundles = fileTimes === undefined ? bundlesOf(spec) : (received?.bundles ?? []);
  for (const bundle of bundles) shared.push(await listBundle(objects, bundle));
  const checkOf = staleOutputCheck(spec, shared.flat());
  const rows = 'table' in shards ? new TableRows(objects, shards.table) : null;
  const range = { from: 0, to: Math.min(mapShardCount(spec), MAX_CHECKED_SHARDS) };
  let inline: ReadonlyMap<string, Uint8Array> | undefined;
  for (const { index, output } of await store.shardsOf(job.id, range)) {
    if (output === null) continue;
    const row = rows && (await rows.row(index));
    const check = checkOf(shardCommandOf(spec, index, row).outputs ?? [], await ownFiles(index, row));
    if (check === null) continue;
    inline ??= await smallOutputs(store, job, range);
    const warning = check(await listingOf(output, undefined, inline.get(output.sha256)));
    if (warning !== null) return `shard ${index}: ${warning}`;
  }
  if (inline === undefined || mapShardCount(spec) <= MAX_CHECKED_SHARDS || startsBuildTool(spec)) return null;
  return `declared outputs are also among the inputs, which have equal modification times. Only the first ${MAX_CHECKED_SHARDS} shards were checked for outputs that a build tool left unchanged: remove them from the inputs, or force the rebuild (make -B)`;
}
