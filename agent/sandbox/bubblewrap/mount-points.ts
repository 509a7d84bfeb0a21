import { lstatSync } from 'node:fs';
import path from 'node:path';

import { foldersAbove } from './environment-view.ts';

/** Options of bubblewrap with their numbers of values. The last value of the first group is a path in the sandbox. */
const WITH_TARGET: Readonly<Record<string, number>> = {
  '--bind': 2,
  '--dev-bind': 2,
  '--ro-bind': 2,
  '--ro-bind-try': 2,
  '--symlink': 2,
  '--dev': 1,
  '--dir': 1,
  '--proc': 1,
  '--remount-ro': 1,
  '--tmpfs': 1,
};
const WITHOUT_TARGET: Readonly<Record<string, number>> = { '--perms': 1, '--setenv': 2, '--size': 1 };

/** One option of bubblewrap. `target` is empty if it names no path in the sandbox. */
export interface Mount {
  readonly option: string;
  readonly source: string;
  readonly target: string;
  readonly words: readonly string[];
}

export function mountsIn(options: readonly string[]): Mount[] {
  const mounts: Mount[] = [];
  const rest = [...options];
  for (let option = rest.shift(); option !== undefined; option = rest.shift()) {
    const count = WITH_TARGET[option] ?? WITHOUT_TARGET[option];
    if (count === undefined) throw new Error(`the check of mount points does not know the option ${option}`);
    const values = rest.splice(0, count);
    const [source = '', target = source] = option in WITH_TARGET ? values : [];
    mounts.push({ option, source, target, words: [option, ...values] });
  }
  return mounts;
}

/**
 * Before 0.12.0, bubblewrap follows links out of the sandbox while it creates mount points (CVE-2026-87766). This verifies that it will meet
 * no link, neither of `--symlink` nor in a mounted folder. That stays true until it runs, because no job can write to an image.
 *
 * @throws if a path of these options is a link or leads through one
 */
export function checkMountPoints(options: readonly string[]): void {
  const links = new Set<string>();
  const binds: { readonly source: string; readonly target: string }[] = [];

  // A mount that a later one covers still counts, which can only refuse more.
  function isLink(file: string): boolean {
    const above = binds.filter(({ target }) => file.startsWith(`${target}/`));
    const sources = above.map(({ source, target }) => source + file.slice(target.length));
    return links.has(file) || sources.some((source) => lstatSync(source, { throwIfNoEntry: false })?.isSymbolicLink());
  }

  for (const { option, source, target } of mountsIn(options)) {
    if (option in WITHOUT_TARGET) continue;
    if (target !== path.resolve(target)) throw new Error(`the mount point ${target} is not a normalized path`);
    const link = [...foldersAbove(target), target].find(isLink);
    if (link !== undefined) throw new Error(`the sandbox cannot mount ${target}, because ${link} is a link in the job’s image`);
    if (option === '--symlink') links.add(target);
    if (option.includes('bind')) binds.push({ source, target });
  }
}
