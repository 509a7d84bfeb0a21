import { lstatSync, readdirSync, readlinkSync, realpathSync } from 'node:fs';
import path from 'node:path';

import type { LocalTree } from '#contract/exec/merge-changes.ts';
import { ABSENT, FOLDER, versionOf } from '#contract/exec/workspace.ts';
import { ifPossible } from '#runtime/errors.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { targetInside } from '../pack/walk-tree.ts';

/** The version of a file that has not been read, or that is no regular file. No change supersedes it. */
const UNKNOWN = 'unknown';

/** A text that changes when the file is written or replaced, or when the folder is replaced. */
export function stampOf(folder: string, name: string): string | undefined {
  const stats = ifPossible(() => lstatSync(path.join(folder, name)));
  if (stats?.isDirectory() === true) return String(stats.ino);
  return stats && [stats.ino, stats.size, stats.mtimeMs].join();
}

/** The present files of a local folder. It follows no link, and compares names exactly, also where the file system ignores letter case. */
export class ProjectFiles implements LocalTree {
  readonly #root: string;
  readonly #children = new Map<string, Set<string>>();
  readonly #files = new Map<string, { readonly stamp: string | undefined; readonly version: string }>();

  constructor(root: string) {
    this.#root = root;
  }

  /** Hashes those of the paths that are regular files. */
  async read(names: Iterable<string>): Promise<this> {
    for (const name of names) {
      if (this.versionAt(name) !== UNKNOWN) continue;
      const stamp = stampOf(this.#root, name);
      const file = await describeFile(path.join(this.#root, name), name).catch(() => null);
      if (file !== null) this.#files.set(name, { stamp, version: versionOf(file) });
    }
    return this;
  }

  /** A file that has changed since `read` is UNKNOWN again. */
  versionAt(name: string): string {
    const location = path.join(this.#root, name);
    const stats = this.#list(parentsOf(name).at(-1) ?? '').has(name) ? lstatSync(location, { throwIfNoEntry: false }) : undefined;
    if (stats === undefined) return ABSENT;
    if (stats.isDirectory()) return FOLDER;
    if (stats.isSymbolicLink() && !this.#files.has(name)) {
      // The upload makes an absolute link relative. That needs its target, which may be deleted later.
      const root = realpathSync(this.#root);
      const target = targetInside(root, name, path.join(root, name)) ?? readlinkSync(location);
      this.#files.set(name, { stamp: stampOf(this.#root, name), version: versionOf({ type: 'link', target }) });
    }
    const known = this.#files.get(name);
    return known !== undefined && known.stamp === stampOf(this.#root, name) ? known.version : UNKNOWN;
  }

  childrenOf(folder: string): string[] {
    return [...this.#list(folder)];
  }

  #list(folder: string): Set<string> {
    const known = this.#children.get(folder);
    if (known !== undefined) return known;
    const names = folder === '' || this.versionAt(folder) === FOLDER ? readdirSync(path.join(this.#root, folder)) : [];
    const children = new Set(names.map((name) => path.posix.join(folder, name)));
    this.#children.set(folder, children);
    return children;
  }
}
