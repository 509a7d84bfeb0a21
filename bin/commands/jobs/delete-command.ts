import { CLI } from '#bin/terminal/cli-name.ts';
import { canAsk, confirm } from '#bin/terminal/confirm.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import { MAX_KEEP_DAYS } from '#contract/api/tenant-policy.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { GridError } from '#runtime/errors.ts';
import { findJob } from '#sdk/client/find-one.ts';
import { badFlag, parseSeconds } from '#sdk/client/run-flags/units.ts';

import { clientOf, type GridOptions } from '../settings.ts';

export interface DeleteOptions extends GridOptions {
  readonly olderThan?: string;
  readonly tenant?: string;
  readonly allTenants?: true;
  readonly dryRun?: true;
  readonly yes?: true;
}

/** `corpgrid delete`. */
export async function deleteJobs(ids: readonly string[], options: DeleteOptions): Promise<void> {
  const { olderThan, tenant, allTenants, dryRun } = options;
  const fix = `write \`${CLI} delete ID\` or \`${CLI} delete --older-than 90d\``;
  if (ids.length === 0 && olderThan !== undefined) return deleteOld(olderThan, options);
  if (ids.length === 0) throw new GridError('BAD_CONFIGURATION', 'no job is named', { fix });
  if ((olderThan ?? tenant ?? allTenants ?? dryRun) !== undefined)
    throw new GridError('BAD_CONFIGURATION', '--older-than, --tenant, --all-tenants and --dry-run do not apply to named jobs', { fix });
  const client = clientOf(options);
  const deleted: unknown[] = [];
  for (const given of ids) {
    const id = await findJob(client, given, undefined, note);
    deleted.push(await client.deleteJob(id));
    if (!options.json) print(`deleted ${id}`);
  }
  if (options.json) printJson(deleted);
  else if (process.stderr.isTTY) note(`\`${CLI} erasures\` shows which devices have erased their copies`);
}

async function deleteOld(olderThan: string, options: DeleteOptions): Promise<void> {
  const { tenant, allTenants, dryRun = false } = options;
  const client = clientOf(options);
  if (/^[\d.]+m$/i.test(olderThan))
    throw badFlag('--older-than', `${olderThan} could mean minutes or months`, 'write months as days, such as 180d, or minutes like 6min');
  const olderThanSeconds = parseSeconds(olderThan, '--older-than', MAX_KEEP_DAYS);
  const preview = await client.previewOldJobs({ olderThanSeconds, tenant, allTenants });
  const owners = allTenants ? 'of all tenants' : tenant === undefined ? 'of yours' : `of the tenant ${tenant}`;
  const words = (jobs: number): string => `${jobs} ${jobs === 1 ? 'job' : 'jobs'} ${owners} that ended more than ${olderThan} ago`;
  const found = `${words(preview.jobs)}, with about ${sizeText(preview.bytes)}`;
  if (dryRun || preview.jobs === 0) {
    if (options.json) return printJson({ dryRun, ...preview });
    return print(preview.jobs === 0 ? `found ${words(0)} and can be deleted` : `would delete ${found}`);
  }
  if (!options.yes && !canAsk())
    throw new GridError('BAD_CONFIGURATION', `this would delete ${found}`, { fix: 'add --yes to delete them for good' });
  if (!options.yes && !(await confirm(`Delete ${found}?`))) return note('nothing was deleted');
  const order = { finishedBefore: preview.finishedBefore, tenant, allTenants };
  const jobs = await client.deleteOldJobs(order, (deleted) => note(`deleted ${deleted} of ${preview.jobs} jobs`));
  if (options.json) return printJson({ dryRun, ...preview, jobs });
  print(`deleted ${words(jobs)}`);
  note(`the data leaves the disk with the next sweep; an admin can start one with \`${CLI} objects sweep\``);
}
