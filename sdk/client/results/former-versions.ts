import { constants, copyFileSync, existsSync, linkSync, lstatSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

import type { JobWatchRecord } from '#contract/agent/watch-record.ts';
import { REPLACED_FOLDER } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';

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
  const folder = join(project, REPLACED_FOLDER, shortId(job));
  const kept = names.filter((name) => lstatSync(join(project, name)).size > 0);
  if (kept.length === 0) return undefined;
  // The files may come from private folders.
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  writeFileSync(join(project, REPLACED_FOLDER, '.gitignore'), '*\n');
  for (const name of kept.filter((each) => !existsSync(join(folder, each)))) {
    const [source, target] = [join(project, name), join(folder, name)];
    mkdirSync(dirname(target), { recursive: true });
    try {
      linkSync(source, target);
    } catch {
      copyFileSync(source, target, constants.COPYFILE_FICLONE);
    }
  }
  return folder;
}
