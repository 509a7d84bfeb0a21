import { lstat, readlink } from 'node:fs/promises';
import path from 'node:path';

import { WORK_PATH } from '#contract/environments/capture.ts';

/** Follows a program's symbolic links as it would see them, one name at a time, so that nothing outside its working directory is read. */

/** `name` is relative to the working directory, and has no link in it. `problem` completes the message "is a symbolic link that …". */
export type LinkTarget =
  | { readonly kind: 'file'; readonly name: string; readonly location: string }
  | { readonly kind: 'folder'; readonly name: string }
  | { readonly kind: 'none'; readonly problem: string; readonly isMissing: boolean };

/** Linux has the same limit. */
const MAX_LINKS = 40;

const OUTSIDE = { kind: 'none', problem: 'leads out of the working directory', isMissing: false } as const;
const MISSING = { kind: 'none', problem: 'leads to no file or folder', isMissing: true } as const;

/**
 * @param workdir no process writes to it any more
 * @param seenAs its paths in the sandbox. Systems without mounts use its path on the disk
 */
export async function resolveLink(workdir: string, link: string, seenAs: readonly string[] = [WORK_PATH]): Promise<LinkTarget> {
  const slashed = (text: string): string => text.replaceAll(path.sep, '/');
  const roots = [...seenAs, slashed(workdir)];
  const pending = link.split('/');
  let reached: string[] = [];
  let links = 0;
  for (let part = pending.shift(); part !== undefined; part = pending.shift()) {
    if (part === '' || part === '.') continue;
    if (part === '..') {
      if (reached.pop() === undefined) return OUTSIDE;
      continue;
    }
    const name = [...reached, part].join('/');
    const location = path.join(workdir, name);
    const stats = await lstat(location).catch(() => null);
    if (stats?.isFile() === true) return pending.length === 0 ? { kind: 'file', name, location } : MISSING;
    if (stats?.isDirectory() === true) {
      reached.push(part);
      continue;
    }
    if (stats?.isSymbolicLink() !== true || (links += 1) > MAX_LINKS) return MISSING;
    const target = slashed(await readlink(location));
    const root = path.isAbsolute(target) ? roots.find((each) => `${target}/`.startsWith(`${each}/`)) : '';
    if (root === undefined) return OUTSIDE;
    if (path.isAbsolute(target)) reached = [];
    pending.unshift(...target.slice(root.length).split('/'));
  }
  return { kind: 'folder', name: reached.join('/') };
}
