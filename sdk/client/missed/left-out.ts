import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { pathBelow } from '../pack/find-inputs.ts';
import { GitIgnore } from '../pack/git-ignore.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import type { LocalDisk } from './local-disk.ts';

export interface Omission {
  /** The file itself, or the folder above it that was left out. */
  readonly location: string;
  /** A clause that follows "because". */
  readonly reason: string;
}

/** Returns a function that says why the packer leaves an existing path of the working directory out, if one of its rules does. */
export function omissionFinder({ root, outFolders, shardFiles }: JobOrigin, disk: LocalDisk): (name: string) => Omission | undefined {
  const own = new Set(shardFiles);
  const rules = new Map<string, GitIgnore>();
  function rulesIn(folder: string): GitIgnore {
    const found = rules.get(folder) ?? (folder === root ? GitIgnore.above(root) : rulesIn(path.dirname(folder))).within(folder);
    rules.set(folder, found);
    return found;
  }

  function reasonFor(name: string, location: string): string | undefined {
    const file = disk.find(location);
    if (own.has(name)) return 'it belongs to another shard';
    if (path.basename(location).startsWith('.')) return 'it is hidden';
    if (outFolders.includes(location)) return 'results are written there';
    if (ifPossible(() => rulesIn(path.dirname(location)).ignores(location, file?.stats.isDirectory() === true))) return 'git ignores it';
    return file && pathBelow(disk.find(root)?.real ?? root, file.real) === null ? 'a link leads out of the folder' : undefined;
  }

  return (name) => {
    for (const step of parentsOf(`${name}/`)) {
      const location = path.join(root, step);
      const reason = reasonFor(step, location);
      if (reason !== undefined) return { location, reason };
    }
    return undefined;
  };
}
