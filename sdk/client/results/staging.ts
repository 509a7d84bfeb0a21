import { createHash, randomUUID } from 'node:crypto';
import { existsSync, readdirSync, readlinkSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { lstat, mkdir, readdir, rm, rmdir } from 'node:fs/promises';
import { hostname } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { ShardAttachment, ShardReport } from '#contract/api/shard-reports.ts';
import { MAX_WHOLE_BYTES } from '#contract/data/uploads.ts';
import { isClientRecord, RECORDS, STAGING_PREFIX } from '#contract/jobs/results-layout.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { writeNewFile } from '#runtime/files/write-chunks.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { freeBytes } from '#runtime/chunks/free-bytes.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { isAlive } from '#runtime/os/processes.ts';

import { pathBelow } from '../pack/find-inputs.ts';
import { interruptedIn, savedOutputsIn } from './earlier-bytes.ts';
import { batchesOf, withBytes } from './output-batches.ts';
import { type AcceptedShard, type OpenOutput, outputBytes, partOf, type StagedFiles, stageFiles } from './shard-output.ts';

const PARALLEL_DOWNLOADS = 8;
const PARALLEL_BATCHES = 3;
const UNUSABLE_OUTPUT_CODES: ReadonlySet<string> = new Set(['NOT_FOUND', 'OBJECT_MISSING', 'HASH_MISMATCH', 'BAD_BUNDLE']);
/** Whether a process of another machine still runs is unknown, so its folder counts as abandoned after this long without a new file. */
const ABANDONED_AFTER_MS = 24 * 3_600_000;
/** A download that changes the results folder has this file in its staging folder, and writes it again and again. */
const LOCK = { name: 'lock', renewMs: 5_000, staleMs: 120_000, retryMs: 100 };

/** A verified object of a shard's result: the file with its standard output, or its files. */
export interface StagedOutput {
  readonly sha256: string;
  readonly stdout?: string;
  readonly files?: StagedFiles;
}

type Kind = ShardAttachment['kind'];

export interface StageOptions {
  /** Called before each object is staged. */
  readonly onOutput?: ((shard: number) => void) | undefined;
  /** With this, an output that the grid has lost is reported and left out. */
  readonly onLost?: (shard: number) => void;
  readonly signal?: AbortSignal | undefined;
}

function isOnDisk({ stdout, files }: StagedOutput): boolean {
  return (
    (stdout === undefined || existsSync(stdout)) &&
    (files?.entries ?? []).every((entry) => entry.type !== 'file' || existsSync(entry.staged))
  );
}

/** Names the set of processes in which this one's id is valid. A results folder may be shared between machines and containers. */
function machineTag(): string {
  const namespace = existsSync('/proc/self/ns/pid') ? readlinkSync('/proc/self/ns/pid') : '';
  return createHash('sha256').update(`${hostname()} ${namespace}`).digest('hex').slice(0, 8);
}

/** Deletes the staging folders of downloads that were killed. */
async function removeAbandoned(parent: string): Promise<void> {
  for (const name of (await readdir(parent)).filter((each) => each.startsWith(STAGING_PREFIX))) {
    const folder = path.join(parent, name);
    const [machine, pid] = name.slice(STAGING_PREFIX.length).split('-');
    const stats = await lstat(folder).catch(() => null);
    if (stats?.isDirectory() !== true) continue;
    const isAbandoned = machine === machineTag() ? !isAlive(Number(pid)) : Date.now() - stats.mtimeMs > ABANDONED_AFTER_MS;
    // The folder may belong to another user.
    if (isAbandoned) await rm(folder, { recursive: true, force: true }).catch(() => {});
  }
}

/** Whether the download with this staging folder holds the lock, or is taking it. */
function holdsLock(folder: string): boolean {
  const renewedAt = ifPossible(() => statSync(path.join(folder, LOCK.name)).mtimeMs);
  const [machine, pid] = path.basename(folder).slice(STAGING_PREFIX.length).split('-');
  // A suspended process of this machine keeps the lock. A process id that is used again does so for a day at most.
  const maxAge = machine === machineTag() ? (isAlive(Number(pid)) ? ABANDONED_AFTER_MS : -Infinity) : LOCK.staleMs;
  return renewedAt !== undefined && Date.now() - renewedAt < maxAge;
}

/** The folders to delete if the process exits in the middle of a download, as it does at a second Ctrl-C. */
const inUse = new Set<string>();
process.once('exit', () => {
  for (const folder of inUse) rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
});

/**
 * A hidden folder inside a results folder, where outputs wait until they are moved into place. It is created at its first use. The user may
 * delete it while a job runs; its outputs are then downloaded again. The next download deletes a folder that a killed process left.
 *
 * A large output waits in a folder beside that one, which is named after its hash. That folder outlasts an interruption by a day, so that
 * the next download continues.
 */
export class Staging {
  readonly #folder: string;
  readonly #outputs = { stdout: new Map<number, StagedOutput>(), files: new Map<number, StagedOutput>() };
  /** False if the caller prints the standard outputs instead. */
  readonly #savesStdout: boolean;
  /** The results folder is in the project, and is older than its first download. */
  readonly isUsersFolder: boolean;
  /** The folders of large outputs. */
  readonly #largeOutputFolders = new Set<string>();
  readonly #savedOutput: ReturnType<typeof savedOutputsIn>;
  #fileCount = 0;

  constructor(parent: string, savesStdout = true) {
    this.#savesStdout = savesStdout;
    const names = pathBelow(process.cwd(), parent) ? ifPossible(() => readdirSync(parent)) : undefined;
    this.isUsersFolder = names?.every((name) => name !== RECORDS.shards && !isClientRecord(name)) === true;
    this.#folder = path.join(parent, `${STAGING_PREFIX}${machineTag()}-${process.pid}-${randomUUID().slice(0, 8)}`);
    this.#savedOutput = savedOutputsIn(parent);
  }

  async folder(): Promise<string> {
    if (existsSync(this.#folder)) return this.#folder;
    await mkdir(path.dirname(this.#folder), { recursive: true });
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    inUse.add(this.#folder);
    await removeAbandoned(path.dirname(this.#folder));
    return this.#folder;
  }

  /** Runs `work` while no other download changes the results folder. Each announces itself before it looks for others, so two never meet. */
  async exclusively<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    const parent = path.dirname(this.#folder);
    const lock = path.join(this.#folder, LOCK.name);
    const isOther = (name: string): boolean => name.startsWith(STAGING_PREFIX) && name !== path.basename(this.#folder);
    for (;;) {
      await this.folder();
      writeFileSync(lock, '');
      if (!readdirSync(parent).some((name) => isOther(name) && holdsLock(path.join(parent, name)))) break;
      rmSync(lock, { force: true });
      await sleep(Math.random() * LOCK.retryMs);
      signal?.throwIfAborted();
    }
    const timer = setInterval(() => ifPossible(() => writeFileSync(lock, '.')), LOCK.renewMs);
    try {
      return await work();
    } finally {
      clearInterval(timer);
      rmSync(lock, { force: true });
    }
  }

  /** Downloads the objects that are not staged yet, or were staged with other bytes. Returns those of each report, in their order. */
  async add(
    reports: readonly ShardReport[],
    open: OpenOutput,
    options: StageOptions = {},
  ): Promise<Record<Kind, (StagedOutput | undefined)[]>> {
    const files = await this.#addParts(reports, 'files', open, options);
    return { files, stdout: this.#savesStdout ? await this.#addParts(reports, 'stdout', open, options) : [] };
  }

  async #addParts(
    reports: readonly ShardReport[],
    kind: Kind,
    open: OpenOutput,
    options: StageOptions,
  ): Promise<(StagedOutput | undefined)[]> {
    const failures: unknown[] = [];
    function failed(report: ShardReport, error: unknown): undefined {
      if (options.onLost !== undefined && error instanceof GridError && error.code === 'OBJECT_MISSING') options.onLost(report.shard);
      else failures.push(error);
    }
    const staged = new Map<number, StagedOutput | undefined>();
    const wanted: AcceptedShard[] = [];
    for (const report of reports.flatMap((each) => partOf(each, kind) ?? [])) {
      const known = this.#outputs[kind].get(report.shard);
      if (known?.sha256 !== report.output.sha256 || !isOnDisk(known)) wanted.push(report);
      else {
        options.signal?.throwIfAborted();
        options.onOutput?.(report.shard);
        staged.set(report.shard, known);
      }
    }
    // All downloads end before a failure is thrown, so none writes into the folder while it is being removed.
    const stage = async (report: AcceptedShard): Promise<void> => {
      if (failures.length > 0) return;
      staged.set(report.shard, await this.#stage(report, kind, open, options).catch((error: unknown) => failed(report, error)));
    };
    const alone: AcceptedShard[] = [];
    await mapBounded(batchesOf(wanted), PARALLEL_BATCHES, async (group) => {
      const downloaded = failures.length === 0 ? await withBytes(group, open) : [];
      for (const report of downloaded) {
        if (report.verified === undefined) alone.push(report);
        else await stage(report);
      }
      for (const buffer of new Set(downloaded.flatMap(({ verified }) => verified?.buffer ?? []))) freeBytes(new Uint8Array(buffer));
    });
    await mapBounded(alone, PARALLEL_DOWNLOADS, stage);
    if (failures.length > 0) throw failures[0];
    return reports.map(({ shard }) => staged.get(shard));
  }

  /** Like `add`, for a job that still runs. It never rejects: the download after the job's end tries again and reports the error. */
  async addEarly(reports: readonly ShardReport[], open: OpenOutput, signal?: AbortSignal): Promise<void> {
    await this.add(reports, open, { signal }).catch(() => {});
  }

  /** Downloads the files that failed shards left. Those that are lost or invalid must not cost the accepted results. */
  addFailed(reports: readonly ShardReport[], open: OpenOutput, signal?: AbortSignal): Promise<(StagedOutput['files'] | undefined)[]> {
    return mapBounded(reports, PARALLEL_DOWNLOADS, async (report) => {
      if (report.failedOutput === undefined) return undefined;
      const folder = await this.folder();
      const newFile = (): string => path.join(folder, String((this.#fileCount += 1)));
      return stageFiles({ ...report, output: report.failedOutput }, open, newFile, signal).catch((error: unknown) => {
        if (error instanceof GridError && UNUSABLE_OUTPUT_CODES.has(error.code)) return undefined;
        throw error;
      });
    });
  }

  /** Call this when the outputs are in place. */
  async removeLarge(): Promise<void> {
    for (const folder of this.#largeOutputFolders) {
      for (const name of await readdir(folder).catch(() => [])) {
        // Another download may have the same output, and names its try after its staging folder.
        const owner = path.join(path.dirname(folder), name.replace(/\.[^.]*$/, ''));
        if (owner === this.#folder || !existsSync(owner)) await rm(path.join(folder, name), { recursive: true, force: true });
      }
      await rmdir(folder).catch(() => {});
    }
  }

  async remove(): Promise<void> {
    // The asynchronous call goes through the thread pool twice for each file.
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 3 });
    inUse.delete(this.#folder);
  }

  async #stage(report: AcceptedShard, kind: Kind, open: OpenOutput, { onOutput, signal }: StageOptions): Promise<StagedOutput> {
    signal?.throwIfAborted();
    onOutput?.(report.shard);
    const folder = await this.folder();
    const { size } = report.output;
    const write = (from: OpenOutput): Promise<StagedOutput> =>
      size > MAX_WHOLE_BYTES ? this.#writeLarge(report, kind, from, signal) : this.#write(report, kind, from, folder, signal);
    const first = size > MAX_BATCH_BYTES ? (open.unchecked ?? open) : open;
    const output = await write(first).catch((error: unknown) => {
      if (first === open || !(error instanceof GridError) || !['HASH_MISMATCH', 'BAD_BUNDLE'].includes(error.code)) throw error;
      return write(open);
    });
    this.#outputs[kind].set(report.shard, output);
    return output;
  }

  async #writeLarge(report: AcceptedShard, kind: Kind, open: OpenOutput, signal?: AbortSignal): Promise<StagedOutput> {
    const resumeFolder = path.join(path.dirname(this.#folder), STAGING_PREFIX + report.output.sha256);
    const earlier = [await interruptedIn(resumeFolder), await this.#savedOutput(report.shard, kind)].filter(({ size }) => size > 0);
    const own = path.join(resumeFolder, `${path.basename(this.#folder)}.${randomUUID()}`);
    await mkdir(own, { recursive: true, mode: 0o700 });
    this.#largeOutputFolders.add(resumeFolder);
    try {
      return await this.#write(report, kind, (shard, size) => open(shard, size, earlier, report.part), own, signal);
    } catch (error) {
      // The next download would copy these bytes, so they would keep the disk full.
      if (['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? ''))
        await rm(resumeFolder, { recursive: true, force: true });
      if (!(error instanceof GridError && UNUSABLE_OUTPUT_CODES.has(error.code))) throw error;
      await rm(own, { recursive: true, force: true });
      await rmdir(resumeFolder).catch(() => {});
      throw error;
    }
  }

  async #write(report: AcceptedShard, kind: Kind, open: OpenOutput, folder: string, signal?: AbortSignal): Promise<StagedOutput> {
    const { sha256 } = report.output;
    const newFile = (): string => path.join(folder, String((this.#fileCount += 1)));
    if (kind === 'files') return { sha256, files: await stageFiles(report, open, newFile, signal) };
    const stdout = newFile();
    await writeNewFile(stdout, outputBytes(report, open), 0o666, report.output.size);
    return { sha256, stdout };
  }
}
