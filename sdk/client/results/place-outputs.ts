import { lstat, readdir } from 'node:fs/promises';
import path from 'node:path';

import { parentsOf } from '#runtime/files/relative-path.ts';

import { RECORDS, shardName } from './results-folder.ts';

export const STAGING_PREFIX = '.corpgrid-download-';

/** The usual file systems of macOS and Windows ignore letter case, and those of macOS also the Unicode form. */
const keyOf = process.platform === 'linux' ? (name: string): string => name : (name: string): string => name.normalize('NFC').toLowerCase();

function isReserved(name: string): boolean {
  const [top = ''] = name.toLowerCase().split('/');
  return Object.values<string>(RECORDS).includes(top) || /^shard-\d{6,}$/.test(top) || top.startsWith(STAGING_PREFIX);
}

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
    const stats = await lstat(path.join(this.#folder, name)).catch(() => null);
    return stats === null ? 'absent' : stats.isDirectory() ? 'folder' : 'blocked';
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
  const files = new Map<string, number>();
  const folders = new Set<string>();
  for (const name of all) {
    const key = keyOf(name);
    files.set(key, (files.get(key) ?? 0) + 1);
    for (const parent of parentsOf(key)) folders.add(parent);
  }
  return async (shard, name) => {
    const key = keyOf(name);
    const collides =
      isReserved(name) || (files.get(key) ?? 0) > 1 || folders.has(key) || parentsOf(key).some((parent) => files.has(parent));
    return collides || !(await free.has(name)) ? `${shardName(shard)}/${name}` : name;
  };
}
