import { type Dirent, lstatSync, readdirSync } from 'node:fs';
import { readdir, readlink } from 'node:fs/promises';
import path from 'node:path';

import type { Layer } from '#agent/drivers/driver.ts';
import { quoted } from '#agent/drivers/one-line.ts';
import { type Entry, MAX_FILE_SET_ENTRIES } from '#runtime/files/file-set.ts';
import { globMatcher, literalOf, literalStartOf } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import { resolveLink } from './resolve-link.ts';

/** Finds the files that a shard's output patterns name. A symbolic link stands for what it leads to in the working directory. */

/** The attempt fails with this message. */
export class BadOutput extends Error {}

export interface FoundOutput {
  readonly name: string;
  readonly location: string;
  /** The input that was at this path at the start. An unchanged file is not an output, unless `isNamed` is set. */
  readonly original: Entry | undefined;
  /** The modification time that `original` was given. */
  readonly time: number | undefined;
  /** A pattern without wildcards names the file. */
  readonly isNamed: boolean;
  /** The file is a symbolic link, or lies below one. */
  readonly isLinked: boolean;
  /** The file was found through a link and no pattern names it, so it is left out if it exceeds a limit. */
  readonly isOptional: boolean;
}

export interface Search {
  /** The working directory as the program left it. No process writes to it any more. */
  readonly workdir: string;
  /** The upper folder of the overlay, if there is one. It has only the paths that the program changed. */
  readonly changes?: string | undefined;
  /** What the working directory started with. */
  readonly layers: readonly Layer[];
  /** The saved outputs with which an interactive session has started again. They count as written by the program. */
  readonly restored?: Layer | undefined;
  readonly patterns: readonly string[];
  /** What precedes the names of the found files in the result. */
  readonly prefix?: string;
  /** The program has not succeeded, or a workspace has its files too. So outputs may be missing, and those beyond the limit are left out. */
  readonly isPartial?: boolean;
}

const SMALL_FOLDER_BYTES = 4096;

/** Turns the errors that the program has caused, by the name or mode of a file, into `BadOutput`. */
export async function explainReadErrors<T>(name: string, read: () => T | Promise<T>): Promise<T> {
  return shareEventLoop()
    .then(read)
    .catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'EACCES') throw new BadOutput(`the output ${quoted(name)} is not readable: do not remove its read permission`);
      if (error.code === 'ENOENT' || error.code === 'ENAMETOOLONG')
        throw new BadOutput(`the name of the output ${quoted(name)} is too long or not UTF-8`);
      throw error;
    });
}

/** A small folder is read with a synchronous call, as small files are. Windows does not report the size of a folder. */
async function listFolder(folder: string): Promise<Dirent[]> {
  await shareEventLoop();
  const isSmall = process.platform !== 'win32' && lstatSync(folder).size <= SMALL_FOLDER_BYTES;
  return isSmall ? readdirSync(folder, { withFileTypes: true }) : readdir(folder, { withFileTypes: true });
}

function ignoreUnreadable(error: NodeJS.ErrnoException): never[] {
  if (error.code === 'EACCES' || error.code === 'ENOENT' || error.code === 'ENAMETOOLONG') return [];
  throw error;
}

/** A path as the patterns see it, and where it is in the working directory. The two differ below a link to a folder. */
interface VisitedPath {
  readonly name: string;
  readonly real: string;
  /** A pattern matches this path or a folder above it. */
  readonly isMatched: boolean;
}

/** One search. `leaveOut` is told of each match that cannot be collected; its reason continues a sentence that starts with the name. */
export class OutputFinder {
  readonly workdir: string;
  /** The empty folders that the program created among its outputs. A result has only files. */
  readonly emptyFolders: string[] = [];
  readonly #inputsByPath: ReadonlyMap<string, { readonly entry: Entry; readonly layer: Layer }>;
  readonly #changes: string | undefined;
  readonly #matches: (name: string) => boolean;
  readonly #literals: ReadonlySet<string>;
  /** The folders that patterns name before their first wildcard. */
  readonly #namedFolders: ReadonlySet<string>;
  readonly #restored: ReadonlySet<string>;
  readonly #isPartial: boolean;
  /** A partial search is breadth-first, so that an unpacked data set does not use up the limits before a notebook is found. */
  readonly #queued: VisitedPath[] = [];
  readonly #leaveOut: (name: string, reason: string) => void;
  readonly #files = new Map<string, FoundOutput>();
  readonly #folders = new Set<string>();
  #requiredFileCount = 0;
  /** The entries that were visited below links. Many links to one folder must not multiply the work. */
  #entriesBelowLinks = 0;

  constructor({ workdir, changes, layers, restored, patterns, isPartial }: Search, leaveOut: (name: string, reason: string) => void) {
    this.workdir = workdir;
    this.#changes = changes;
    this.#inputsByPath = new Map(layers.flatMap((layer) => layer.entries.map((entry) => [entry.path, { entry, layer }] as const)));
    this.#matches = globMatcher(patterns);
    this.#literals = new Set(patterns.flatMap((pattern) => literalOf(pattern) ?? []));
    this.#namedFolders = new Set(patterns.flatMap((pattern) => parentsOf(`${literalStartOf(pattern)}/`)));
    this.#restored = new Set(restored?.entries.flatMap((entry) => parentsOf(`${entry.path}/`)));
    this.#isPartial = isPartial === true;
    this.#leaveOut = leaveOut;
  }

  /** The optional files come last. `missing` are the paths without wildcards that the program did not write. @throws BadOutput */
  async find(): Promise<{ readonly files: FoundOutput[]; readonly missing: string[] }> {
    await this.#visitFolder({ name: '', real: '', isMatched: this.#literals.has('') });
    for (const folder of this.#queued) await this.#visitFolder(folder);
    const missing = [...this.#literals].filter((name) => !this.#files.has(name) && !this.#folders.has(name));
    return { files: [...this.#files.values()].sort((a, b) => Number(a.isOptional) - Number(b.isOptional)), missing };
  }

  #add(name: string, location: string, original: Entry | undefined, isLinked: boolean): void {
    if (this.#isPartial && original === undefined && this.#requiredFileCount >= MAX_FILE_SET_ENTRIES)
      return this.#leaveOut(name, `would exceed the limit of ${MAX_FILE_SET_ENTRIES} files and folders`);
    const isNamed = this.#literals.has(name);
    const isOptional = isLinked && !isNamed;
    const time = original && this.#inputsByPath.get(original.path)?.layer.timeOf?.(original.path);
    this.#files.set(name, { name, location, original, time, isNamed, isLinked, isOptional });
    if (!isOptional && original === undefined && (this.#requiredFileCount += 1) > MAX_FILE_SET_ENTRIES)
      throw new BadOutput(`there are more than ${MAX_FILE_SET_ENTRIES} output files: pack them into an archive`);
  }

  #skip(name: string, reason: string): void {
    if (!this.#literals.has(name)) return this.#leaveOut(name, reason);
    throw new BadOutput(`the output ${quoted(name)} ${reason}: write a regular file there, or copy the contents instead`);
  }

  async #visitFolder(folder: VisitedPath): Promise<void> {
    if (folder.isMatched) this.#folders.add(folder.name);
    const list = (): Promise<Dirent[]> => listFolder(path.join(this.workdir, folder.real));
    const entries = await (folder.isMatched ? explainReadErrors(folder.name, list) : list().catch(ignoreUnreadable));
    if (folder.isMatched && entries.length === 0 && folder.real !== '' && !this.#inputsByPath.has(folder.real))
      this.emptyFolders.push(folder.name);
    const changed =
      this.#changes === undefined ? undefined : new Set(await readdir(path.join(this.#changes, folder.real)).catch(ignoreUnreadable));
    for (const entry of entries) {
      if (folder.name !== folder.real && (this.#entriesBelowLinks += 1) > MAX_FILE_SET_ENTRIES)
        return this.#leaveOut(folder.name, `is behind a symbolic link, and links lead to more than ${MAX_FILE_SET_ENTRIES} files`);
      const below = (parent: string): string => (parent === '' ? entry.name : `${parent}/${entry.name}`);
      const name = below(folder.name);
      if (changed?.has(entry.name) === false && !this.#namedFolders.has(name) && !this.#restored.has(name)) continue;
      await this.#visitEntry({ name, real: below(folder.real), isMatched: folder.isMatched || this.#matches(name) }, entry);
    }
  }

  async #visitEntry(visited: VisitedPath, entry: Dirent): Promise<void> {
    const { name, real, isMatched } = visited;
    if (entry.isDirectory()) return this.#isPartial ? void this.#queued.push(visited) : this.#visitFolder(visited);
    if (!isMatched && !this.#namedFolders.has(name)) return;
    const original = this.#inputsByPath.get(real)?.entry;
    if (entry.isSymbolicLink()) return this.#follow(visited, original);
    if (!isMatched) return;
    if (entry.isFile()) return this.#add(name, path.join(this.workdir, real), original, name !== real);
    this.#skip(name, `is ${entry.isFIFO() ? 'a FIFO' : 'a socket or a device'}`);
  }

  async #follow({ name, real, isMatched }: VisitedPath, original: Entry | undefined): Promise<void> {
    const isUnchangedInput = original?.type === 'link' && original.target === (await readlink(path.join(this.workdir, real)));
    if (isUnchangedInput && !this.#namedFolders.has(name)) return;
    const target = await resolveLink(this.workdir, real);
    if (target.kind === 'none') return this.#skip(name, `is a symbolic link that ${target.problem}`);
    if (target.kind === 'file') return isMatched ? this.#add(name, target.location, undefined, true) : undefined;
    const isAbove = target.name === '' || real.startsWith(`${target.name}/`);
    if (!this.#namedFolders.has(name) && (isAbove || name !== real))
      return this.#skip(name, `is a symbolic link to a folder ${isAbove ? 'that contains it' : 'behind another link'}`);
    return this.#visitFolder({ name, real: target.name, isMatched });
  }
}
