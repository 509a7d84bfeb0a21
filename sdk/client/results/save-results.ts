import { statSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { shardLabel, type ShardReport } from '#contract/api/shard-reports.ts';
import { versionOf } from '#contract/exec/workspace.ts';
import {
  attachedStdoutName,
  failedName,
  lostOutputFix,
  OUTPUT_FOLDER_RECORD,
  RECORDS,
  shardElement,
  shardEntryOf,
  stdoutName,
} from '#contract/jobs/results-layout.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import { rename } from '#runtime/os/rename.ts';

import { listed } from '../pack/amounts.ts';
import { EarlierResults, type MovedAside } from './earlier-results.ts';
import { fileExistsError, historyOf } from './folder-history.ts';
import { createLinks, differsIn, moveFiles, type PlacedShard, placeShards, type StagedShard } from './install-results.ts';
import { FreePlaces } from './place-outputs.ts';
import type { OpenOutput } from './shard-output.ts';
import { Staging } from './staging.ts';
import { writeJsonArray } from './write-json-array.ts';

export interface ResultSource {
  readonly job: string;
  /** The job whose results this one has inherited. It replaces all files of that job. */
  readonly inherits?: string | undefined;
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

export interface SavedResults extends Readonly<MovedAside> {
  /** Shards with a result, and without one. */
  readonly outputs: number;
  readonly missing: number;
  /** The files and links of the results, those of them that are below a folder of their shard, and shards whose patterns matched nothing. */
  readonly files: number;
  readonly relocated: number;
  readonly empty: number;
  /** The first of the `empty` shards with their inputs, as text. */
  readonly emptyShards?: string;
  /** Files that have another name, because this system cannot store theirs. */
  readonly renamed?: number;
  /** Files that differ between the votes of a quorum. */
  readonly unverified?: number;
  /** Inputs that the shards have deleted. */
  readonly deleted?: number;
  /** The files that failed shards left, and the folder of the first such shard. */
  readonly failedFiles?: { readonly files: number; readonly shards: number; readonly first: string };
}

/**
 * Writes a job's results into a folder. It replaces only the paths that it writes, and moves a file of the user's aside. Everything is
 * downloaded and verified before the folder changes, and no link in the folder is followed.
 *
 * @throws GridError BAD_REQUEST if the folder cannot be written; OBJECT_MISSING, after saving the others, if outputs are lost; what the source throws
 */
export async function saveResults(folder: string, source: ResultSource, options: SaveOptions = {}): Promise<SavedResults> {
  try {
    if (statSync(folder, { throwIfNoEntry: false })?.isDirectory() === false) throw fileExistsError(folder, '', source.job);
    const staging = options.staging ?? new Staging(folder);
    await mkdir(folder, { recursive: true });
    try {
      // Refuses an unsuitable folder before the download.
      await staging.exclusively(() => historyOf(folder, source.job), options.signal);
      const shards = await download(staging, source, options);
      options.signal?.throwIfAborted();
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

async function replaceResults(
  folder: string,
  staging: Staging,
  source: ResultSource,
  staged: readonly StagedShard[],
): Promise<SavedResults> {
  const { job, inherits, isOnGrid } = source;
  const supersedes = inherits === undefined ? [job] : [job, inherits];
  // The folder is read after the download, during which the user may edit a file.
  const earlier = new EarlierResults(folder, await historyOf(folder, job));
  const lost = staged.filter(({ isLost }) => isLost);
  if (lost.length > 0 && earlier.hasFilesOf(supersedes))
    throw lostError(job, lost, `${folder} may hold the only copy and is unchanged; choose an empty folder for the others`);
  const free = new FreePlaces(folder, earlier.names);
  const shards = await placeShards(staged, free, (name) => fileExistsError(folder, name, job));

  const temporary = await staging.folder();
  const missing = shards.flatMap(({ entry }) => (entry.output === null ? entry.shard : []));
  const stdouts = shards.flatMap(({ entry, stdout }) => (entry.attachment?.kind === 'stdout' ? [] : (stdout?.name ?? [])));
  const record = source.record?.(stdouts, missing, lost.length > 0);
  await record?.write(path.join(temporary, RECORDS[record.name]));
  await writeJsonArray(path.join(temporary, RECORDS.shards), elementsOf(job, shards));

  const moved = await earlier.makeRoom({ job, supersedes, isOnGrid, versions: versionsOf(shards), obstacles: free.obstacles }, temporary);
  if (staging.isUsersFolder) await writeFile(path.join(folder, OUTPUT_FOLDER_RECORD), '', { flag: 'wx' }).catch(() => {});
  // shards.json is moved first: after an interruption, the next download knows which files are its own.
  await rename(path.join(temporary, RECORDS.shards), path.join(folder, RECORDS.shards));
  await moveFiles(folder, job, shards);
  if (record !== undefined) await rename(path.join(temporary, RECORDS[record.name]), path.join(folder, RECORDS[record.name]));
  await staging.removeLarge();
  createLinks(folder, shards);
  const outputs = shards.length - missing.length;
  if (lost.length > 0) throw lostError(job, lost, `${folder} has the intact ones (${outputs})`);
  await source.finish?.();
  return { outputs, missing: missing.length, ...countFiles(folder, shards), ...moved };
}

function lostError(job: string, lost: readonly StagedShard[], outcome: string): GridError {
  const shards = listed(lost.map(({ entry }) => shardLabel(entry)));
  return new GridError('OBJECT_MISSING', `outputs are missing or damaged in the grid's store: ${shards}. ${outcome}`, {
    fix: lostOutputFix(job),
  });
}

async function download(
  staging: Staging,
  { pages, open, openFailed = open, mergeShard }: ResultSource,
  { onOutput, signal }: SaveOptions,
): Promise<StagedShard[]> {
  const shards: StagedShard[] = [];
  const lost = new Set<number>();
  const started = new Set<number>();
  for await (const page of pages) {
    const parts = await staging.add(page, open, {
      signal,
      onOutput: (shard) => started.has(shard) || onOutput?.(started.add(shard).size),
      onLost: (shard) => lost.add(shard),
    });
    const failed = await staging.addFailed(page, openFailed, signal);
    for (const [n, report] of page.entries()) {
      const { shard, attachment } = report;
      const isLost = lost.has(shard);
      const { stdout: staged, sha256 = '' } = parts.stdout[n] ?? {};
      const name = attachment?.kind === 'stdout' ? attachedStdoutName(shard) : stdoutName(shard, shard === mergeShard);
      shards.push({
        entry: shardEntryOf(isLost ? { ...report, output: null } : report),
        isLost,
        stdout: staged === undefined || isLost ? undefined : { name, staged, sha256 },
        files: parts.files[n]?.files ?? failed[n],
      });
    }
  }
  return shards;
}

function* elementsOf(job: string, shards: readonly PlacedShard[]): Generator {
  for (const { entry, stdout, files, placed } of shards) yield shardElement(job, entry, stdout?.name, files && placed, files);
}

function versionsOf(shards: readonly PlacedShard[]): Map<string, string> {
  const versions = new Map<string, string>();
  for (const { stdout, placed } of shards) {
    if (stdout !== undefined) versions.set(stdout.name, stdout.sha256);
    for (const entry of placed) versions.set(entry.savedAs, entry.type === 'file' ? entry.sha256 : versionOf(entry));
  }
  return versions;
}

function countFiles(folder: string, shards: readonly PlacedShard[]): Omit<SavedResults, 'outputs' | 'missing'> {
  const filesOf = (some: readonly PlacedShard[]) => some.flatMap(({ placed }) => placed.filter(({ type }) => type !== 'folder'));
  const accepted = shards.filter(({ entry }) => entry.output !== null);
  const failed = shards.filter(({ entry, files }) => entry.output === null && files !== undefined);
  const files = filesOf(accepted);
  const empty = accepted.filter((shard) => shard.files?.entries.length === 0 && shard.files.deleted.length === 0);
  const counts = {
    renamed: files.filter((file) => file.name !== file.path).length,
    unverified: accepted.flatMap((shard) =>
      filesOf([shard])
        .map(({ path }) => path)
        .filter(differsIn(shard)),
    ).length,
    deleted: new Set(accepted.flatMap((shard) => shard.files?.deleted ?? [])).size,
  };
  return {
    files: new Set(files.map(({ savedAs }) => savedAs)).size,
    relocated: files.filter(({ isRelocated }) => isRelocated).length,
    empty: empty.length,
    ...(empty.length > 0 && { emptyShards: listed(empty.map(({ entry }) => shardLabel(entry))) }),
    ...Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0)),
    ...(failed[0] && {
      failedFiles: {
        files: filesOf(failed).length,
        shards: failed.length,
        first: path.join(folder, failedName(failed[0].entry.shard, '')),
      },
    }),
  };
}
