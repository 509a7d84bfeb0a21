import { lstatSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import path from 'node:path';

import { collisionTest, shardName } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { foldedName, parentsOf } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

/** Equal for the paths that name one file on this system. */
export const keyOf = process.platform === 'linux' ? (name: string): string => name : foldedName;

/** Knows where a file can be written without replacing one of the user's, and without passing through a link. */
export class FreePlaces {
  readonly #folder: string;
  readonly #replaceable: ReadonlySet<string>;
  readonly #parents = new Map<string, 'absent' | 'folder' | 'blocked'>();

  /** `replaceable`: relative paths of files that will be deleted first. */
  constructor(folder: string, replaceable: ReadonlySet<string>) {
    this.#folder = folder;
    this.#replaceable = replaceable;
  }

  async has(name: string): Promise<boolean> {
    for (const parent of parentsOf(name)) {
      const kind = this.#parents.get(parent) ?? (await this.#kindOf(parent));
      this.#parents.set(parent, kind);
      if (kind !== 'folder') return kind === 'absent';
    }
    const kind = await this.#kindOf(name);
    return kind === 'absent' || (kind === 'folder' && (await this.#willBeRemoved(name)));
  }

  async #kindOf(name: string): Promise<'absent' | 'folder' | 'blocked'> {
    if (this.#replaceable.has(name)) return 'absent';
    await shareEventLoop();
    const stats = ifPossible(() => lstatSync(path.join(this.#folder, name), { throwIfNoEntry: false }));
    return stats === undefined ? 'absent' : stats.isDirectory() ? 'folder' : 'blocked';
  }

  async #willBeRemoved(folder: string): Promise<boolean> {
    const entries = await readdir(path.join(this.#folder, folder), { withFileTypes: true });
    for (const entry of entries) {
      const name = `${folder}/${entry.name}`;
      if (!(entry.isDirectory() ? await this.#willBeRemoved(name) : this.#replaceable.has(name))) return false;
    }
    return entries.length > 0;
  }
}

/**
 * Returns a function that gives the place of a declared output: its own path, or that path below its shard's folder if another output, a
 * record or a file of the user's collides with it. `all` are the paths of the outputs of all shards.
 */
export function outputPlacer(all: Iterable<string>, free: FreePlaces): (shard: number, name: string) => Promise<string> {
  const collides = collisionTest(all, keyOf);
  return async (shard, name) => (collides(name) || !(await free.has(name)) ? `${shardName(shard)}/${name}` : name);
}
