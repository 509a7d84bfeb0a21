import { lstat, mkdir, readdir, rm, rmdir } from 'node:fs/promises';
import path from 'node:path';

import { fileNameOf, isFailedName } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { rename } from '#runtime/os/rename.ts';

import { type Download, downloadsIn, type KeptFile } from './folder-history.ts';
import { sourcesOf } from './used-results.ts';

const CONCURRENT_READS = 8;

/** What a download does with the outputs that earlier ones wrote into its folder. */
export interface EarlierResults {
  /** Relative paths of the outputs that it deletes. It may replace or delete no other file. */
  readonly files: ReadonlySet<string>;
  /** Those of `files` that are moved aside instead, because they may be the only copy: their downloads, by path. */
  readonly movedAside: ReadonlyMap<string, Download>;
  /** The latest other job whose outputs are in `files`. */
  readonly job: string | null;
  /** Outputs that were edited since their download. They are the user's now. */
  readonly edited: ReadonlySet<string>;
  /** Outputs that stay, and that a later download may replace. */
  readonly kept: readonly KeptFile[];
  /** The jobs whose outputs are inputs of the new one. */
  readonly sources: readonly string[];
}

export interface NewResults {
  readonly job: string;
  /** The ids and hashes under which `protectInputs` may have recorded this job as a reader of the folder's files. */
  readonly users: readonly string[];
  readonly hasFiles: boolean;
  /** The hashes of its files, and whether it is a session. */
  readonly hashes: ReadonlySet<string>;
  readonly isSession: boolean;
  /** Whether the grid still has all outputs of a job. A local run has no grid, and replaces only other local runs. */
  readonly isOnGrid: ((job: string) => Promise<boolean>) | undefined;
}

/**
 * A job that read outputs from the folder is a later step: it keeps those outputs and the steps before them. A job without files keeps
 * everything but the files of failed shards. Any other job replaces all that is unedited.
 *
 * @throws GridError BAD_REQUEST if a file has the name of a record, such as shards.json, but CorpGrid did not write it
 */
export async function readEarlierResults(folder: string, results: NewResults): Promise<EarlierResults> {
  const { job, users, hasFiles, hashes, isSession, isOnGrid } = results;
  const downloads = await downloadsIn(folder);
  const used = await sourcesOf(folder, users);
  const keptUpTo = hasFiles ? downloads.findLastIndex((download) => used.has(download.job)) : downloads.length;
  const isFolder = realFolders(folder);
  const files = new Set<string>();
  const movedAside = new Map<string, Download>();
  const edited = new Set<string>();
  const kept = [] as KeptFile[];
  let replaced: string | null = null;
  for (const [n, download] of downloads.entries()) {
    let asked: Promise<boolean> | undefined;
    const mayDelete = async (): Promise<boolean> =>
      download.job === job || (isOnGrid === undefined ? download.isLocal : !download.isLocal && (asked ??= isOnGrid(download.job)));
    await mapBounded([...download.files], CONCURRENT_READS, async ([savedAs, sha256]) => {
      const file = path.join(folder, savedAs);
      if (!(await isFolder(parentsOf(savedAs))) || (await lstat(file).catch(() => null))?.isFile() !== true) return;
      if (n <= keptUpTo && download.job !== job && !isFailedName(savedAs))
        kept.push({ job: download.job, savedAs, sha256, ...(download.isSession && { session: true }) });
      else if (sha256 !== null && (await describeFile(file, savedAs).catch(() => null))?.sha256 !== sha256) edited.add(savedAs);
      else {
        files.add(savedAs);
        const isWrittenAgain = hashes.has(sha256 ?? '');
        if (download.isSession ? !(isSession && isWrittenAgain) : !isWrittenAgain && !(await mayDelete()))
          movedAside.set(savedAs, download);
        if (download.job !== job && n > keptUpTo) replaced = download.job;
      }
    });
  }
  return {
    files,
    movedAside,
    job: replaced,
    edited,
    kept,
    sources: downloads.flatMap((download) => (used.has(download.job) ? download.job : [])),
  };
}

/** Returns a test of whether these paths, outermost first, are all folders and none is a link. */
function realFolders(folder: string): (names: readonly string[]) => Promise<boolean> {
  const known = new Set<string>();
  return async (names) => {
    for (const name of names) {
      if (!known.has(name) && (await lstat(path.join(folder, name)).catch(() => null))?.isDirectory() !== true) return false;
      known.add(name);
    }
    return true;
  };
}

/** Deletes the earlier outputs, and the folders that this leaves empty. Returns the new folders with the files that were moved aside. */
export async function removeEarlierResults(
  folder: string,
  { files, movedAside }: EarlierResults,
  newNames: readonly string[],
): Promise<ReadonlyMap<Download, string>> {
  const places = new Map<Download, string>();
  for (const [name, download] of movedAside) {
    const wanted = `${download.isSession ? 'session' : 'job'}-${fileNameOf(shortId(download.job))}`;
    const place = places.get(download) ?? path.join(folder, freeName(wanted, [...(await readdir(folder)), ...newNames]));
    places.set(download, place);
    await mkdir(path.dirname(path.join(place, name)), { recursive: true });
    await rename(path.join(folder, name), path.join(place, name));
  }
  for (const name of files) await rm(path.join(folder, name), { force: true });
  const parents = new Set([...files].flatMap(parentsOf));
  for (const name of [...parents].sort((a, b) => b.length - a.length)) await rmdir(path.join(folder, name)).catch(() => {});
  return places;
}

function freeName(wanted: string, paths: readonly string[]): string {
  const taken = new Set(paths.map((each) => each.split('/', 1)[0]?.toLowerCase()));
  let name = wanted;
  for (let n = 2; taken.has(name); n++) name = `${wanted}-${n}`;
  return name;
}
