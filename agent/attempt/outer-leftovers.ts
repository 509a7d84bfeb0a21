import { lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';

import type { Layer, LeftFiles } from '#agent/drivers/driver.ts';
import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { ifPossible } from '#runtime/errors.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import type { Found } from './find-outputs.ts';

/** Where programs leave files of their own. */
const OF_TOOLS = /(^|\/)(\.|hsperfdata_|pytest-of-)|cache|^\/?etc\//i;
const ARCHIVE = /\.(t?gz|t?bz2?|t?xz|zst|zip|tar|7z|gpg)$/i;

export interface Leftovers extends Partial<Pick<TreeFiles, 'workdir' | 'tmp' | 'outside' | 'readyMs'>>, Pick<LeftFiles, 'linked'> {
  readonly layers: readonly Layer[];
}

/**
 * Whether a command may have moved or packed a deleted input into a file outside its working directory, which is discarded. Among the files
 * of tools, only archives count, and files with the size or the stem of such an input.
 */
export async function hasOuterLeftovers(
  { workdir, tmp, outside, readyMs = 0, layers, linked }: Leftovers,
  found: readonly Found[],
): Promise<boolean> {
  const deleted = new Set(found.flatMap((entry) => (entry.type === 'deleted' ? entry.path : [])));
  if (deleted.size === 0) return false;
  const inputs = layers.flatMap(({ entries }) =>
    entries.flatMap((entry) => (entry.type === 'file' && deleted.has(entry.path) ? entry : [])),
  );
  const stemOf = (name: string): string | undefined => /[^.]+/.exec(path.basename(name))?.[0];
  const marks = new Set(inputs.flatMap((entry) => [entry.size, stemOf(entry.path)]));
  const returned = new Set(found.flatMap((entry) => (entry.type === 'file' ? entry.location : [])));
  const given = new Set(linked?.layer.entries.map((entry) => `/${entry.path}`));
  const folders = [tmp, outside].flatMap((top) => (top === undefined ? [] : { top, name: '' }));
  for (const { top, name: folder } of folders)
    for (const entry of ifPossible(() => readdirSync(path.join(top, folder), { withFileTypes: true })) ?? []) {
      const name = `${folder}/${entry.name}`;
      const location = path.join(top, name);
      if (entry.isDirectory() && location !== workdir) folders.push({ top, name });
      const stats =
        entry.isFile() && !returned.has(location) && !given.has(top === tmp ? `/tmp${name}` : name)
          ? ifPossible(() => lstatSync(location))
          : undefined;
      const isWritten = stats !== undefined && stats.size > 0 && stats.ctimeMs >= readyMs;
      if (isWritten && (!OF_TOOLS.test(name) || ARCHIVE.test(name) || marks.has(stats.size) || marks.has(stemOf(name)))) return true;
      await shareEventLoop();
    }
  return false;
}
