import { accessSync, constants, existsSync, lstatSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import type { RunDelivery } from '#bin/commands/jobs/finish-run.ts';
import { type Destinations, prefixOf } from '#bin/commands/jobs/way-back.ts';
import { checkTableFile, TO_STDOUT } from '#bin/commands/jobs/table-file.ts';
import { DEFAULT_OUT } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

/** The absolute paths that this command writes to. They are not uploaded with the job. */
export function writtenPaths({ base = '.', out = path.join(base, DEFAULT_OUT), table }: Destinations): string[] {
  return [
    path.resolve(prefixOf({ out }) === undefined ? out : DEFAULT_OUT),
    ...(table === undefined ? [] : [path.resolve(table)]),
    ...[1, 2].flatMap(redirectionOf),
  ];
}

/** The file to which the descriptor is redirected, as by `> log` or `nohup`. Empty on systems without /proc. */
export function redirectionOf(descriptor: number): string[] {
  return ifPossible(() => [realpathSync(`/proc/self/fd/${descriptor}`)]) ?? [];
}

/** Checks before the wait that the results can be written, without creating anything. @throws GridError BAD_REQUEST */
export function checkWritable({ out, table, json }: RunDelivery, hasOutputs: boolean): void {
  if (table === TO_STDOUT && json === true) throw badFlag('--table', '- cannot be combined with --json', 'name a file');
  if (table !== undefined && table !== TO_STDOUT && !existsSync(table)) checkFolder('--table', path.dirname(path.resolve(table)));
  if (table !== undefined) checkTableFile(table);
  if (prefixOf({ out }) === undefined && (out !== undefined || hasOutputs)) checkFolder('--out', path.resolve(out ?? DEFAULT_OUT));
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
