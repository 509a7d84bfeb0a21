import { lstatSync, mkdirSync, readdirSync, readlinkSync, rmdirSync, rmSync } from 'node:fs';
import path from 'node:path';

import { versionOf } from '#contract/exec/workspace.ts';
import { EARLIER_FOLDER, fileNameOf, KEPT_RECORD, RECORDS, SOURCE_PREFIX } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { ifPossible } from '#runtime/errors.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';
import { rename } from '#runtime/os/rename.ts';

import {
  EARLIER_SHARDS,
  earlierReceiptsOf,
  type FolderHistory,
  type RecordedShard,
  REPLACED_FILES,
  type Written,
  writtenFor,
} from './folder-history.ts';
import { keyOf } from './place-outputs.ts';
import { writeJsonArray } from './write-json-array.ts';

export interface NewResults {
  readonly job: string;
  /** The jobs of which nothing stays: this one, and the one whose results it has inherited. */
  readonly supersedes: readonly string[];
  /** Whether the grid still has all outputs of a job. A local run has no grid, and deletes only the files of other local runs. */
  readonly isOnGrid: ((job: string) => Promise<boolean>) | undefined;
  /** The SHA-256 of each new file, or the `versionOf` any other new entry, by its place. */
  readonly versions: ReadonlyMap<string, string>;
  /** The paths that are in the way. */
  readonly obstacles: ReadonlySet<string>;
}

/** The folders to which replaced files were moved: the user's own or edited ones, and the only copies of earlier results. */
export interface MovedAside {
  edited?: { readonly files: number; readonly folder: string };
  sessionFolders?: readonly string[];
  movedFolders?: readonly string[];
}

const isSession = ({ session, entered, shard, stdout }: RecordedShard): boolean =>
  // Version 0.3.0 recorded only that someone had entered the job.
  session ?? (entered === true && shard === 0 && stdout === undefined);

/** What earlier downloads wrote into a folder. A new download takes the places that it needs, and the rest stays on record. */
export class EarlierResults {
  readonly #folder: string;
  readonly #history: FolderHistory;
  readonly #shards: RecordedShard[];
  /** What is still there, by `keyOf`. */
  readonly #present = new Map<string, Written & { readonly shard: RecordedShard }>();
  readonly #realFolders = new Set<string>();

  constructor(folder: string, history: FolderHistory) {
    this.#folder = folder;
    this.#history = history;
    this.#shards = [...history.earlier, ...history.latest];
    for (const shard of this.#shards)
      for (const each of writtenFor(shard)) if (this.#exists(each.savedAs)) this.#present.set(keyOf(each.savedAs), { ...each, shard });
  }

  /** The paths that downloads wrote and that are still there, by `keyOf`. */
  get names(): ReadonlySet<string> {
    return new Set(this.#present.keys());
  }

  hasFilesOf(jobs: readonly string[]): boolean {
    return [...this.#present.values()].some(({ shard }) => jobs.includes(shard.job));
  }

  /** Frees the places of new results, and the names of the records. `staging` is a folder for temporary files. */
  async makeRoom(results: NewResults, staging: string): Promise<MovedAside> {
    const { job, supersedes, versions, obstacles } = results;
    const superseded = [...this.#present.values()].filter(({ shard }) => supersedes.includes(shard.job) && shard.kept === undefined);
    const leaving = new Map(
      [...superseded.map(({ savedAs }) => savedAs), ...obstacles].map((name) => [name, this.#present.get(keyOf(name))]),
    );
    for (const name of leaving.keys()) this.#present.delete(keyOf(name));
    const taken = new Set([...leaving.keys(), ...versions.keys()].map(keyOf));
    // A file that the user has deleted stays on record while its job has others here, so that `verify` misses it.
    const jobs = new Set(Array.from(this.#present.values(), ({ shard }) => shard.job).filter((id) => !supersedes.includes(id)));
    const ownerOf = (key: string, id: string) => this.#present.get(key)?.shard.job ?? (jobs.has(id) && !taken.has(key) ? id : undefined);
    const staying = this.#shards.flatMap((shard) => whatStays(shard, (name) => ownerOf(keyOf(name), shard.job) !== shard.job));
    const needed = new Set(staying.flatMap(({ files = [], gone }) => goneFiles(files, gone)));
    const hashes = new Set(versions.values());
    const isOnlyCopy = onlyCopyTest(results);
    const aside = new AsideFolders(this.#folder, [...versions.keys()]);
    const moved: MovedAside = {};

    for (const [name, earlier] of leaving) {
      const location = path.join(this.#folder, name);
      if (lstatSync(location).isDirectory()) continue;
      const version = await versionAt(location);
      const isOwn = earlier !== undefined && (earlier.sha256 === null || version === (earlier.sha256 ?? linkVersion(earlier.target ?? '')));
      if (!isOwn && !obstacles.has(name)) continue;
      if (!isOwn && version !== versions.get(name)) {
        const folder = await aside.move(name, 'replaced', job);
        moved.edited = { files: (moved.edited?.files ?? 0) + 1, folder: path.join(this.#folder, folder) };
      } else if (!isOwn || earlier.sha256 === undefined || hashes.has(version)) rmSync(location);
      else if (await isOnlyCopy(earlier.shard)) {
        const session = isSession(earlier.shard);
        const folder = await aside.move(name, session ? 'session' : 'job', earlier.shard.job);
        const field = session ? 'sessionFolders' : 'movedFolders';
        moved[field] = [...new Set([...(moved[field] ?? []), path.join(this.#folder, folder)])];
        staying.push({ job: earlier.shard.job, session, shard: 0, kept: [{ savedAs: `${folder}/${name}`, sha256: earlier.sha256 }] });
      } else if (needed.has(version)) {
        mkdirSync(path.join(this.#folder, EARLIER_FOLDER), { recursive: true });
        mkdirSync(path.join(this.#folder, REPLACED_FILES), { recursive: true, mode: 0o700 });
        await rename(location, path.join(this.#folder, REPLACED_FILES, version));
      } else rmSync(location);
    }
    // A folder stays if it is not empty. So does one that is needed again or private, because the user may have made it.
    const reused = new Set([...versions.keys()].flatMap((name) => parentsOf(`${name}/`)));
    const emptied = new Set([...leaving.keys()].flatMap((name) => parentsOf(`${name}/`)));
    for (const name of [...emptied].sort((a, b) => b.length - a.length)) {
      const location = path.join(this.#folder, name);
      const isSpare = (): boolean =>
        superseded.length > 0 && !reused.has(name) && (leaving.has(name) || (lstatSync(location).mode & 0o077) !== 0);
      ifPossible(() => (obstacles.has(name) || isSpare()) && rmdirSync(location));
    }
    await this.#record(staying, needed, staging);
    return moved;
  }

  async #record(shards: readonly RecordedShard[], needed: ReadonlySet<string>, staging: string): Promise<void> {
    const at = (name: string): string => path.join(this.#folder, name);
    const namesIn = (name: string): string[] => ifPossible(() => readdirSync(at(name))) ?? [];
    const remove = (name: string): void => rmSync(at(name), { force: true, recursive: true });
    if (shards.length === 0) [EARLIER_FOLDER, ...namesIn('').filter((name) => name.startsWith(SOURCE_PREFIX))].forEach(remove);
    else {
      mkdirSync(at(EARLIER_FOLDER), { recursive: true });
      await writeJsonArray(path.join(staging, EARLIER_FOLDER), shards);
      await rename(path.join(staging, EARLIER_FOLDER), at(EARLIER_SHARDS));
      const [latest] = this.#history.latest;
      if (latest?.isSealed === true) await rename(at(RECORDS.receipts), at(earlierReceiptsOf(latest.job)));
      const used = new Set([EARLIER_SHARDS, REPLACED_FILES, ...shards.map(({ job }) => earlierReceiptsOf(job))]);
      for (const name of namesIn(EARLIER_FOLDER)) if (!used.has(`${EARLIER_FOLDER}/${name}`)) remove(`${EARLIER_FOLDER}/${name}`);
      for (const name of namesIn(REPLACED_FILES)) if (!needed.has(name)) remove(`${REPLACED_FILES}/${name}`);
    }
    [KEPT_RECORD, RECORDS.receipts, RECORDS.partial].forEach(remove);
  }

  /** It follows no link. */
  #exists(name: string): boolean {
    const statsOf = (each: string) => ifPossible(() => lstatSync(path.join(this.#folder, each), { throwIfNoEntry: false }));
    for (const parent of parentsOf(name)) {
      if (!this.#realFolders.has(parent) && statsOf(parent)?.isDirectory() !== true) return false;
      this.#realFolders.add(parent);
    }
    return statsOf(name) !== undefined;
  }
}

/** The shard with the places that it has lost, unless it has lost all. */
function whatStays(shard: RecordedShard, isLost: (name: string) => boolean): RecordedShard[] {
  const names = writtenFor(shard).map(({ savedAs }) => savedAs);
  const lost = names.filter(isLost);
  return lost.length === names.length ? [] : [{ ...shard, gone: [...(shard.gone ?? []), ...lost] }];
}

/** The hashes of the files that are gone from their places. */
function goneFiles(files: NonNullable<RecordedShard['files']>, gone: readonly string[] | undefined): string[] {
  const names = new Set(gone);
  return files.flatMap(({ savedAs, sha256 }) => (names.has(savedAs) ? sha256 : []));
}

const linkVersion = (target: string): string => versionOf({ type: 'link', target });

/** The SHA-256 of a file, or the version of a link. Empty if it cannot be read. */
export async function versionAt(location: string): Promise<string> {
  await shareEventLoop();
  if (lstatSync(location).isSymbolicLink()) return linkVersion(readlinkSync(location));
  return (await describeFile(location, '').catch(() => null))?.sha256 ?? '';
}

/** Returns a test of whether a shard's files cannot be downloaded or computed again. */
function onlyCopyTest({ job, isOnGrid }: NewResults): (shard: RecordedShard) => Promise<boolean> {
  const asked = new Map<string, boolean>();
  return async (shard) => {
    if (shard.job === job || isSession(shard)) return shard.job !== job;
    const isLocal = shard.device === null && shard.isSealed !== true;
    if (isLocal || isOnGrid === undefined) return !isLocal || isOnGrid !== undefined;
    if (!asked.has(shard.job)) asked.set(shard.job, await isOnGrid(shard.job));
    return asked.get(shard.job) !== true;
  };
}

/** New folders for the files that move aside. Only their owner may enter them, because a file may come from a private folder. */
export class AsideFolders {
  readonly #folder: string;
  readonly #newNames: readonly string[];
  readonly #chosen = new Map<string, string>();

  constructor(folder: string, newNames: readonly string[]) {
    this.#folder = folder;
    this.#newNames = newNames;
  }

  /** Returns the name of the folder. */
  async move(name: string, kind: string, job: string): Promise<string> {
    const wanted = `${kind}-${fileNameOf(shortId(job))}`;
    const chosen = this.#chosen.get(wanted) ?? this.#freeName(wanted);
    this.#chosen.set(wanted, chosen);
    const target = path.join(this.#folder, chosen, name);
    mkdirSync(path.dirname(target), { recursive: true, mode: 0o700 });
    await rename(path.join(this.#folder, name), target);
    return chosen;
  }

  #freeName(wanted: string): string {
    const taken = new Set([...readdirSync(this.#folder), ...this.#newNames].map((each) => each.split('/', 1)[0]?.toLowerCase()));
    let name = wanted;
    for (let n = 2; taken.has(name); n++) name = `${wanted}-${n}`;
    return name;
  }
}
