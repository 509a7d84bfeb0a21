import { constants, copyFileSync, existsSync, linkSync, lstatSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

import type { JobWatchRecord } from '#contract/agent/watch-record.ts';
import { REPLACED_FOLDER } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { ifPossible } from '#runtime/errors.ts';

/**
 * A shard may have moved, packed or converted an input into a file that its result leaves out. Nothing shows whether it did, so `--apply`
 * then keeps the files that it deletes or replaces.
 */

/** False only if the complete record of every shard rules it out. */
export function mayHaveDiscarded({ observations, unwatched }: JobWatchRecord): boolean {
  const isDoubt = ({ kind, subject }: (typeof observations)[number]): boolean =>
    kind === 'discarded' || (kind === 'incomplete' && subject === 'bound');
  return unwatched > 0 || observations.some(isDoubt) || !observations.some(({ kind }) => kind === 'checked');
}

/** Links or copies these files of a project, unless they are empty. Returns the folder that has them, if there are any. */
export function keepFormerVersions(project: string, job: string, names: readonly string[]): string | undefined {
  const top = join(project, REPLACED_FOLDER);
  const folder = join(top, shortId(job));
  const kept = names.filter((name) => lstatSync(join(project, name)).size > 0);
  if (kept.length === 0) return undefined;
  // The files may come from private folders.
  if (mkdirSync(top, { recursive: true, mode: 0o700 }) !== undefined) writeFileSync(join(top, '.gitignore'), '*\n');
  if (!lstatSync(top).isDirectory()) throw new Error(`${REPLACED_FOLDER} must be a folder, and no link`);
  for (const name of kept.filter((each) => !existsSync(join(folder, each)))) {
    const source = join(project, name);
    const target = join(folder, name);
    mkdirSync(dirname(target), { recursive: true });
    // Through another hard link, the file could still change.
    const isLinked = lstatSync(source).nlink === 1 && ifPossible(() => (linkSync(source, target), true));
    if (!isLinked) copyFileSync(source, target, constants.COPYFILE_FICLONE);
  }
  return folder;
}
