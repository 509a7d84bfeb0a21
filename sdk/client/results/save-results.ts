import { lstatSync, utimesSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { shardLabel, type ShardReport } from '#contract/api/shard-reports.ts';
import {
  failedName,
  KEPT_RECORD,
  lostOutputFix,
  RECORDS,
  type SavedFile,
  shardElement,
  type ShardEntry,
  shardEntryOf,
  stdoutName,
} from '#contract/jobs/results-layout.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { storedPaths } from '#runtime/files/windows-names.ts';
import { rename } from '#runtime/os/rename.ts';

import { listed } from '../pack/amounts.ts';
import { type EarlierResults, readEarlierResults, removeEarlierResults } from './earlier-results.ts';
import { downloadsIn, fileExistsError } from './folder-history.ts';
import { jsonArrayLines } from './json-array-file.ts';
import { FreePlaces, outputPlacer } from './place-outputs.ts';
import type { OpenOutput } from './shard-output.ts';
import { Staging } from './staging.ts';
import { forgetUses, recordUse } from './used-results.ts';

export interface ResultSource {
  readonly job: string;
  /** Other names under which `protectInputs` may have recorded the job: its program hash, and the job that it retries. */
  readonly aliases?: readonly string[];
  /** The index of the merge shard, or null. */
  readonly mergeShard: number | null;
  /** All shards in their order, a page at a time. */
  readonly pages: AsyncIterable<readonly ShardReport[]> | Iterable<readonly ShardReport[]>;
  readonly open: OpenOutput;
  /** Opens the `failedOutput` of a shard. Default: `open`. */
  readonly openFailed?: OpenOutput;
  /** See `NewResults.isOnGrid`. */
  readonly isOnGrid?: (job: string) => Promise<boolean>;
  /** Writes further records, while no other download changes the folder. */
  readonly finish?: () => Promise<void>;
  /** Writes receipts.json or partial.json, once the names of the standard outputs and the shards without a result are known. */
  readonly record?: (
    stdouts: readonly string[],
    missing: readonly number[],
    hasLost: boolean,
  ) => { name: 'receipts' | 'partial'; write(file: string): Promise<void> };
}

export interface SaveOptions {
  /** Called before each shard's download. `number` counts from 1. */
  readonly onOutput?: ((number: number) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Outputs that were downloaded while the job ran. */
  readonly staging?: Staging | undefined;
}

export interface SavedResults {
  /** Shards with a result, and without one. */
  readonly outputs: number;
  readonly missing: number;
  /** Declared output files, those of them that are below a folder of their shard, and shards whose patterns matched nothing. */
  readonly files: number;
  readonly relocated: number;
  readonly empty: number;
  /** The first of the `empty` shards with their inputs, as text. */
  readonly emptyShards?: string;
  /** Declared outputs that have another name, because this system cannot store theirs. */
  readonly renamed?: number;
  /** Another job whose results the folder held before. */
  readonly replaced: string | null;
  /** Outputs of earlier jobs that stay: because this job read them, or because it has no files. `job` is the latest of those jobs. */
  readonly kept?: { readonly job: string; readonly files: number; readonly reason: 'inputs' | 'no-files' };
  /** Outputs of earlier downloads that stay because they were edited. */
  readonly edited?: number;
  /** The folders to which the files of earlier sessions were moved. */
  readonly sessionFolders?: readonly string[];
  /** The folders to which the outputs of earlier jobs were moved, because the grid does not have them. */
  readonly movedFolders?: readonly string[];
  /** The declared files that failed shards left, and the folder of the first such shard. */
  readonly failedFiles?: { readonly files: number; readonly shards: number; readonly first: string };
}

interface Staged {
  readonly entry: ShardEntry;
  /** The shard was accepted, but the grid has lost its output. */
  readonly isLost: boolean;
  readonly stdout?: { readonly name: string; readonly staged: string };
  readonly files?: (Omit<SavedFile, 'savedAs'> & { readonly staged: string; readonly name: string; savedAs?: string })[];
  readonly failedFiles?: readonly (SavedFile & { readonly staged: string })[];
}

/**
 * Writes a job's results into a folder, in place of those that an earlier call wrote there. Everything is downloaded and verified before
 * the folder changes. No input of the job and no file of the user's is replaced or deleted, and no link in the folder is followed.
 *
 * @throws GridError BAD_REQUEST if the folder cannot be written; OBJECT_MISSING, after saving the others, if outputs are lost; what the source throws
 */
export async function saveResults(folder: string, source: ResultSource, options: SaveOptions = {}): Promise<SavedResults> {
  try {
    await mkdir(folder, { recursive: true });
    const staging = options.staging ?? new Staging(folder);
    try {
      // Refuses an unsuitable folder before the download.
      await staging.exclusively(() => downloadsIn(folder), options.signal);
      const shards = await download(staging, source, options);
      return await staging.exclusively(() => replaceResults(folder, staging, source, shards), options.signal);
    } finally {
      await staging.remove();
    }
  } catch (cause) {
    if (Refusal.is(cause) || !(cause instanceof Error && 'syscall' in cause)) throw cause;
    throw new GridError('BAD_REQUEST', `cannot write to ${folder}: ${cause.message}`, {
      path: '--out',
      fix: 'name a folder that you may write to and that has enough free space',
      cause,
    });
  }
}

async function replaceResults(folder: string, staging: Staging, source: ResultSource, shards: readonly Staged[]): Promise<SavedResults> {
  const { job, isOnGrid } = source;
  const users = jobNamesOf(source);
  const hasFiles = shards.some(({ stdout, files = [] }) => stdout !== undefined || files.length > 0);
  const isSession = shards.length === 1 && shards.some(({ entry }) => entry.session ?? entry.entered);
  const outputs = shards.flatMap<Pick<SavedFile, 'sha256'>>(({ entry, files, failedFiles }) => files ?? failedFiles ?? entry.output ?? []);
  // The folder is read after the download, during which the user may edit a file.
  const earlier = await readEarlierResults(folder, {
    job,
    users,
    hasFiles,
    hashes: new Set(outputs.map(({ sha256 }) => sha256)),
    isSession,
    isOnGrid,
  });
  const lost = shards.filter(({ isLost }) => isLost);
  if (lost.length > 0 && earlier.files.size > 0 && (await downloadsIn(folder)).some((each) => users.includes(each.job)))
    throw lostError(job, lost, `${folder} may hold the only copy and is unchanged; choose an empty folder for the others`);
  const saved = await install({ folder, staging: await staging.folder(), earlier }, source, shards);
  await staging.removeLarge();
  if (lost.length > 0) throw lostError(job, lost, `${folder} has the intact ones (${saved.outputs})`);
  await source.finish?.();
  return saved;
}

function lostError(job: string, lost: readonly Staged[], outcome: string): GridError {
  const shards = listed(lost.map(({ entry }) => shardLabel(entry)));
  return new GridError('OBJECT_MISSING', `outputs are missing or damaged in the grid's store: ${shards}. ${outcome}`, {
    fix: lostOutputFix(job),
  });
}

function jobNamesOf({ job, aliases = [] }: ResultSource): string[] {
  return [job, ...aliases];
}

/** Gives the files of one shard the names that this system can store. */
function withStorableNames<File extends { readonly path: string }>(files: readonly File[]): (File & { readonly name: string })[] {
  const paths = files.map((file) => file.path);
  const stored = storedPaths(paths, process.platform);
  return files.map((file) => ({ ...file, name: stored(file.path) }));
}

async function download(
  staging: Staging,
  { pages, open, openFailed = open, mergeShard }: ResultSource,
  { onOutput, signal }: SaveOptions,
): Promise<Staged[]> {
  const shards: Staged[] = [];
  const lost = new Set<number>();
  let started = 0;
  for await (const page of pages) {
    const outputs = await staging.add(page, open, {
      signal,
      onOutput: () => onOutput?.((started += 1)),
      onLost: (shard) => lost.add(shard),
    });
    const failed = await staging.addFailed(page, openFailed);
    for (const [n, report] of page.entries()) {
      const failedFiles =
        failed[n] && withStorableNames(failed[n]).map((file) => ({ ...file, savedAs: failedName(report.shard, file.name) }));
      const { stdout, files } = outputs[n] ?? {};
      shards.push({
        entry: shardEntryOf(lost.has(report.shard) ? { ...report, output: null } : report),
        isLost: lost.has(report.shard),
        ...(stdout !== undefined && { stdout: { name: stdoutName(report.shard, report.shard === mergeShard), staged: stdout } }),
        ...(files && { files: withStorableNames(files) }),
        ...(failedFiles && { failedFiles }),
      });
    }
  }
  return shards;
}

interface Places {
  readonly folder: string;
  readonly staging: string;
  readonly earlier: EarlierResults;
}

async function install({ folder, staging, earlier }: Places, source: ResultSource, shards: readonly Staged[]): Promise<SavedResults> {
  const moves = await planMoves(folder, earlier, shards, source.job);
  const missing = shards.flatMap(({ entry }) => (entry.output === null ? entry.shard : []));
  const record = source.record?.(
    shards.flatMap(({ stdout }) => stdout?.name ?? []),
    missing,
    shards.some(({ isLost }) => isLost),
  );
  await record?.write(path.join(staging, RECORDS[record.name]));
  await writeFile(path.join(staging, RECORDS.shards), inBlocks(jsonArrayLines(elementsOf(source.job, shards))));

  const aside = await removeEarlierResults(
    folder,
    earlier,
    moves.map(({ name }) => name),
  );
  await recordKept({ folder, staging, earlier }, source);
  for (const name of [RECORDS.receipts, RECORDS.partial]) await rm(path.join(folder, name), { force: true });
  // shards.json is moved first: after an interruption, the next download knows which files are its own.
  await rename(path.join(staging, RECORDS.shards), path.join(folder, RECORDS.shards));
  const createdFolders = new Set([folder]);
  // All outputs get the same time. Otherwise `make` would rebuild a file that happened to be downloaded before its sources.
  const now = new Date();
  for (const { staged, name } of moves) {
    const target = path.join(folder, name);
    if (!createdFolders.has(path.dirname(target))) await mkdir(path.dirname(target), { recursive: true });
    createdFolders.add(path.dirname(target));
    // Names that differ only in letter case can be one file here.
    if (lstatSync(target, { throwIfNoEntry: false }) !== undefined) throw fileExistsError(folder, name);
    await rename(staged, target);
    setTime(target, now);
  }
  if (record !== undefined) await rename(path.join(staging, RECORDS[record.name]), path.join(folder, RECORDS[record.name]));

  const files = shards.flatMap((shard) => shard.files ?? []);
  const renamed = files.filter((file) => file.name !== file.path).length;
  const empty = shards.flatMap((shard) => (shard.files?.length === 0 ? shardLabel(shard.entry) : []));
  const foldersOf = (ofSessions: boolean): string[] =>
    [...aside].flatMap(([{ isSession }, place]) => (isSession === ofSessions ? place : []));
  const sessionFolders = foldersOf(true);
  const movedFolders = foldersOf(false);
  const lastKept = earlier.kept.at(-1);
  const failed = shards.filter(({ failedFiles }) => failedFiles !== undefined);
  const failedCount = failed.reduce((total, { failedFiles = [] }) => total + failedFiles.length, 0);
  const reason = moves.length === failedCount ? 'no-files' : 'inputs';
  return {
    outputs: shards.length - missing.length,
    missing: missing.length,
    files: files.length,
    relocated: files.filter((file) => file.savedAs !== file.name).length,
    ...(renamed > 0 && { renamed }),
    empty: empty.length,
    ...(empty.length > 0 && { emptyShards: listed(empty) }),
    replaced: earlier.job,
    ...(sessionFolders.length > 0 && { sessionFolders }),
    ...(movedFolders.length > 0 && { movedFolders }),
    ...(lastKept && { kept: { job: lastKept.job, files: earlier.kept.length, reason } }),
    ...(earlier.edited.size > 0 && { edited: earlier.edited.size }),
    ...(failed[0] && {
      failedFiles: { files: failedCount, shards: failed.length, first: path.join(folder, failedName(failed[0].entry.shard, '')) },
    }),
  };
}

function setTime(file: string, time: Date): void {
  // Some network shares refuse this. The file is complete anyway.
  ifPossible(() => utimesSync(file, time, time));
}

async function recordKept({ folder, staging, earlier: { kept, sources } }: Places, source: ResultSource): Promise<void> {
  if (kept.length === 0) return void (await Promise.all([rm(path.join(folder, KEPT_RECORD), { force: true }), forgetUses(folder)]));
  await writeFile(path.join(staging, KEPT_RECORD), inBlocks(jsonArrayLines(kept)));
  await rename(path.join(staging, KEPT_RECORD), path.join(folder, KEPT_RECORD));
  // The program hash of a job with an environment was not final at its submission.
  await recordUse(folder, sources, jobNamesOf(source));
}

function whyTaken({ edited, kept }: EarlierResults, name: string): string | undefined {
  if (edited.has(name)) return 'was edited after its download, and the new output has the same name';
  return kept.some(({ savedAs }) => savedAs === name) ? 'belongs to the inputs of this job, and its output has the same name' : undefined;
}

/** Chooses the place of every staged file, and sets `savedAs`. */
async function planMoves(
  folder: string,
  earlier: EarlierResults,
  shards: readonly Staged[],
  job: string,
): Promise<{ staged: string; name: string }[]> {
  const nameTakenError = (name: string): GridError => fileExistsError(folder, name, whyTaken(earlier, name), job);
  const free = new FreePlaces(folder, earlier.files);
  const place = outputPlacer(
    shards.flatMap(({ files = [] }) => files.map((file) => file.name)),
    free,
  );
  const moves: { staged: string; name: string }[] = [];
  for (const { entry, stdout, files = [], failedFiles = [] } of shards) {
    for (const { staged, savedAs: name } of failedFiles) {
      if (!(await free.has(name))) throw nameTakenError(name);
      moves.push({ staged, name });
    }
    if (stdout !== undefined && !(await free.has(stdout.name))) throw nameTakenError(stdout.name);
    if (stdout !== undefined) moves.push(stdout);
    for (const file of files) {
      file.savedAs = await place(entry.shard, file.name);
      if (file.savedAs !== file.name && !(await free.has(file.savedAs))) throw nameTakenError(file.savedAs);
      moves.push({ staged: file.staged, name: file.savedAs });
    }
  }
  return moves;
}

function* elementsOf(job: string, shards: readonly Staged[]): Generator {
  for (const { entry, stdout, failedFiles, files = failedFiles } of shards) {
    const saved = files?.map(({ savedAs = '', ...file }) => ({ ...file, savedAs }));
    yield shardElement(job, entry, stdout?.name, saved);
  }
}

/** One write per line would cost more than the lines do. */
function* inBlocks(texts: Iterable<string>): Generator<string> {
  let block = '';
  for (const text of texts) {
    block += text;
    if (block.length < 256 * 1024) continue;
    yield block;
    block = '';
  }
  yield block;
}
