import { lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';

import type { LeftFiles } from '#agent/drivers/driver.ts';
import { WITHOUT_DATA } from '#agent/drivers/process/outside/leftovers.ts';
import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { ifPossible } from '#runtime/errors.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import type { Found } from './find-outputs.ts';

export interface Leftovers
  extends Partial<Pick<TreeFiles, 'workdir' | 'tmp' | 'outside' | 'others' | 'readyMs'>>, Pick<LeftFiles, 'linked'> {}

/** Whether a command may have moved, packed or converted an input into a file outside its working directory, which is discarded. */
export async function hasOuterLeftovers(
  { workdir, tmp, outside, others = [], readyMs = 0, linked }: Leftovers,
  found: readonly Found[],
): Promise<boolean> {
  const returned = new Set(found.flatMap((entry) => (entry.type === 'file' ? entry.location : [])));
  const given = new Set(linked?.layer.entries.map((entry) => `/${entry.path}`));
  const folders = [tmp, outside, ...others].flatMap((top) => (top === undefined ? [] : { top, name: '' }));
  for (const { top, name: folder } of folders)
    for (const entry of ifPossible(() => readdirSync(path.join(top, folder), { withFileTypes: true })) ?? []) {
      const name = `${folder}/${entry.name}`;
      const location = path.join(top, name);
      if (entry.isDirectory() && location !== workdir) folders.push({ top, name });
      const stats =
        entry.isFile() && !returned.has(location) && !given.has(top === tmp ? `/tmp${name}` : name)
          ? ifPossible(() => lstatSync(location))
          : undefined;
      // Without `outside` the folders start empty. The files in a renamed folder keep their change times.
      const isWritten = stats !== undefined && stats.size > 0 && (outside === undefined || stats.ctimeMs >= readyMs);
      if (isWritten && !WITHOUT_DATA.some((pattern) => pattern.test(name))) return true;
      await shareEventLoop();
    }
  return false;
}
