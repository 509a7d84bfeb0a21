import { clientOf } from '#bin/commands/settings.ts';
import { note } from '#bin/terminal/print.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { findJob, newest } from '#sdk/client/find-one.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

import type { RunOptions } from './run-options.ts';

/** The ids of the jobs that `--from` names. A name means the caller's newest job, which may still be running. A repair stands for its job. */
export async function findSources(options: RunOptions): Promise<string[]> {
  if (options.local === true) {
    const fix = 'download those files with `corpgrid results JOB --out .`, and leave --from out';
    throw badFlag('--from', 'cannot be combined with --local, which uses no grid', fix);
  }
  const ids: string[] = [];
  for (const given of options.from ?? []) {
    let id = await findJob(clientOf(options), given, newest, note).catch((error: unknown) => {
      if (!(error instanceof GridError) || error.path !== 'ID') throw error;
      throw new GridError(error.code, error.message, { path: '--from', ...(error.fix !== undefined && { fix: error.fix }) });
    });
    for (let next: string | undefined = id; next !== undefined; next = (await clientOf(options).job(id)).repairedBy) id = next;
    if (!id.startsWith(given)) note(`--from ${given} is job ${shortId(id)}`);
    ids.push(id);
  }
  return ids;
}
