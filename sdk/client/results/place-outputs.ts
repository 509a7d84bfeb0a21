import { lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { isClientRecord, RECORDS } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { foldedName, isGit, parentsOf } from '#runtime/files/relative-path.ts';

/** Equal for the paths that name one file on this system. */
export const keyOf = process.platform === 'linux' ? (name: string): string => name : foldedName;

/**
 * Knows where a download can write, and what must give way. That is a regular file or what a download wrote. It is never a folder or a link
 * of the user's, nor one of the user's hidden files, which other programs may run or trust.
 */
export class FreePlaces {
  /** What is in the way of the places that were taken. */
  readonly obstacles = new Set<string>();
  readonly #folder: string;
  readonly #downloaded: ReadonlySet<string>;
  readonly #downloadedParents: ReadonlySet<string>;
  readonly #kinds = new Map<string, 'absent' | 'folder' | 'movable' | 'blocked'>();
  readonly #usersFolders = new Map<string, boolean>();

  /** `downloaded`: the paths that earlier downloads wrote, by `keyOf`. */
  constructor(folder: string, downloaded: ReadonlySet<string>) {
    this.#folder = folder;
    this.#downloaded = downloaded;
    this.#downloadedParents = new Set([...downloaded].flatMap(parentsOf));
  }

  /** False if the place cannot be freed. */
  take(name: string, isFolder = false): boolean {
    for (const step of parentsOf(`${name}/`)) {
      const kind = this.#kinds.get(step) ?? this.#kindOf(step);
      this.#kinds.set(step, kind);
      if (kind === 'movable') this.obstacles.add(step);
      if (kind !== 'folder') return kind !== 'blocked';
    }
    if (isFolder) return true;
    const contents = this.#downloadedTree(name);
    for (const each of contents ?? []) this.obstacles.add(each);
    return contents !== undefined;
  }

  /** Whether the path would add a hidden file to a folder in which the user works, or make the results folder a Git repository. */
  plantsHidden(name: string): boolean {
    return parentsOf(`${name}/`).some((step) => {
      const parent = parentsOf(step).at(-1) ?? '';
      if (parent === '' && isGit(step)) return true;
      return /^\p{Cf}*\./u.test(path.posix.basename(step)) && !this.#isDownloaded(step) && this.#isUsersFolder(parent);
    });
  }

  #isDownloaded(name: string): boolean {
    return this.#downloaded.has(keyOf(name)) || this.#downloadedParents.has(keyOf(name));
  }

  #isUsersFolder(name: string): boolean {
    const location = path.resolve(this.#folder, name);
    const isOwn = (child: string): boolean =>
      isClientRecord(child) || Object.values<string>(RECORDS).includes(child) || this.#isDownloaded(path.posix.join(name, child));
    const isUsers =
      this.#usersFolders.get(name) ?? (location === process.cwd() || ifPossible(() => readdirSync(location))?.every(isOwn) === false);
    this.#usersFolders.set(name, isUsers);
    return isUsers;
  }

  /** Frees a path that a download wrote, so that it does not show an older result than the new ones, wherever those go. */
  vacate(name: string): void {
    if (this.#downloaded.has(keyOf(name)) && this.#kindOf(name) === 'movable') this.obstacles.add(name);
  }

  #kindOf(name: string): 'absent' | 'folder' | 'movable' | 'blocked' {
    const stats = ifPossible(() => lstatSync(path.join(this.#folder, name), { throwIfNoEntry: false }));
    if (stats === undefined) return 'absent';
    if (path.basename(name).startsWith('.') && !this.#isDownloaded(name)) return 'blocked';
    if (stats.isDirectory()) return 'folder';
    return stats.isFile() || this.#downloaded.has(keyOf(name)) ? 'movable' : 'blocked';
  }

  /** The paths in a folder and then the folder, if downloads wrote them all. */
  #downloadedTree(folder: string): string[] | undefined {
    const entries = readdirSync(path.join(this.#folder, folder), { withFileTypes: true });
    const trees = entries.map((entry) => {
      const name = `${folder}/${entry.name}`;
      if (entry.isDirectory()) return this.#downloadedTree(name);
      return this.#downloaded.has(keyOf(name)) ? [name] : undefined;
    });
    const isDownloaded = entries.length === 0 ? this.#downloaded.has(keyOf(folder)) : !trees.includes(undefined);
    return isDownloaded ? [...trees.flatMap((tree) => tree ?? []), folder] : undefined;
  }
}
