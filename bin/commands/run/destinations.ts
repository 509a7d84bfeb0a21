import { accessSync, constants, lstatSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { DEFAULT_OUT } from '#bin/commands/finish-run.ts';
import type { Destinations } from '#bin/commands/way-back.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

/** The absolute paths that this command writes to. They are not uploaded with the job. */
export function writtenPaths({ out = DEFAULT_OUT }: Destinations): string[] {
  return [path.resolve(out), ...[1, 2].flatMap(redirectionOf)];
}

/** The file behind `> log` or `nohup`, where the system tells. */
function redirectionOf(descriptor: number): string[] {
  try {
    return [realpathSync(`/proc/self/fd/${descriptor}`)];
  } catch {
    return [];
  }
}

/** Checks before the wait that the results can be written, without creating anything. @throws GridError BAD_REQUEST */
export function checkWritable({ out }: Destinations, hasOutputs: boolean): void {
  if (out !== undefined || hasOutputs) checkFolder('--out', path.resolve(out ?? DEFAULT_OUT));
}

function checkFolder(flag: string, folder: string): void {
  let nearest = folder;
  try {
    while (lstatSync(nearest, { throwIfNoEntry: false }) === undefined && nearest !== path.dirname(nearest))
      nearest = path.dirname(nearest);
    if (statSync(nearest).isDirectory()) return accessSync(nearest, constants.W_OK | constants.X_OK);
  } catch (error) {
    throw badFlag(flag, `${folder} cannot be written (${(error as NodeJS.ErrnoException).code})`, 'name a folder that you may write to');
  }
  throw badFlag(flag, `${nearest} is not a folder`, 'name a folder, or a path that does not exist yet');
}
