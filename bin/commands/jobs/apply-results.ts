import { existsSync, lstatSync, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';

import { CLI } from '#bin/terminal/cli-name.ts';
import { canAsk, confirm } from '#bin/terminal/confirm.ts';
import { EXIT, note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { conflictText } from '#contract/exec/merge-changes.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { recallOrigin } from '#sdk/client/missed/job-misses.ts';
import { counted, listed } from '#sdk/client/pack/amounts.ts';
import { applyJob } from '#sdk/client/results/apply-job.ts';
import { projectIdOf } from '#sdk/client/sessions/applied-record.ts';
import type { AppliedChanges } from '#sdk/client/sessions/apply-changes.ts';

import { interruptible } from '../interruptible.ts';
import type { GridOptions } from '../settings.ts';

export interface ApplyFlags extends GridOptions {
  readonly wait?: boolean;
  readonly partial?: boolean;
  readonly hidden?: boolean | undefined;
}

async function askForHidden(paths: readonly string[]): Promise<boolean> {
  for (const name of paths) note(onOneLine(`hidden  ${name}`));
  return (await confirm('Change these hidden files and folders too?')) ?? process.exit(EXIT.interrupted);
}

/** The job's own folder if the user is in it, or else the current one if that is empty or a copy of the project. */
export async function projectFolder(client: GridClient, id: string): Promise<string> {
  const origin = recallOrigin(id);
  const here = realpathSync('.');
  const { session } = await client.job(id);
  for (let folder = here; folder !== path.dirname(folder); folder = path.dirname(folder)) {
    // With --workdir, the job's paths start in that folder.
    if (folder === origin?.folder) return origin.root;
    if (projectIdOf(folder) === session?.project) return folder;
  }
  const entries = (await client.jobFiles(id)).bundles.find(({ readOnly }) => readOnly !== true)?.entries ?? [];
  const present = entries.filter((entry) => existsSync(entry.path));
  if (readdirSync(here).length === 0 || (present.length > 0 && 2 * present.length >= entries.length)) return here;
  throw new GridError('BAD_REQUEST', `${here} is not the project of job ${shortId(id)}`, {
    fix: `apply it in ${origin?.folder ?? 'the folder where it was started'}, in a copy of that, or in an empty folder`,
  });
}

/** Applies an ended job, and describes the outcome with `say`. A job fails if anything was not applied, and a session if a write failed. */
export async function applyAndReport(
  client: GridClient,
  job: JobSummary,
  folder: string,
  {
    hidden: allowsHidden,
    signal,
    say,
  }: Pick<ApplyFlags, 'hidden'> & { readonly signal: AbortSignal; readonly say: (line: string) => void },
): Promise<AppliedChanges> {
  const applied = await applyJob(client, job, folder, { signal, hidden: allowsHidden ?? (canAsk() && askForHidden) });
  const { changes, conflicts, hidden, refused, failed, formerVersions } = applied;
  const side = job.session ? 'session' : 'job';
  const id = shortId(job.id);
  for (const { action, path: name } of changes) say(`${action.padEnd(7)} ${onOneLine(name)}`);
  say(`applied ${counted(changes.length, 'change')} of ${side} ${id} to ${folder}`);
  if (formerVersions !== undefined)
    note(
      onOneLine(
        `the former files are kept in ${formerVersions}, because a shard may have put their contents in a cache, outside the project or outside --output. If none did, delete that folder`,
      ),
    );
  const toReplace = (name: string): string =>
    lstatSync(path.join(folder, name), { throwIfNoEntry: false })?.isSymbolicLink() === true
      ? '. Yours is a symbolic link, and --apply writes nothing outside the project, so copy the files yourself'
      : `. To replace yours, delete both and run ${CLI} results ${id} --apply`;
  const problems = [
    ...conflicts.map((conflict) => conflictText(conflict, side) + (conflict.cause === 'unsent' ? toReplace(conflict.path) : '')),
    ...[...refused, ...failed].map(({ path: name, reason }) => `${name} was not applied: ${reason}`),
    ...(hidden.length > 0
      ? [`hidden files were not applied: ${listed(hidden)}. ${job.session ? 'Add' : `Run ${CLI} results ${id} --apply`} --hidden`]
      : []),
  ];
  for (const problem of problems) note(onOneLine(`${job.session ? 'warning' : 'error'}: ${problem}`));
  if ((job.session ? failed : problems).length > 0) process.exitCode = EXIT.failed;
  return applied;
}

/** `corpgrid results --apply`. */
export async function applyResults(client: GridClient, found: JobSummary, options: ApplyFlags): Promise<void> {
  const folder = await projectFolder(client, found.id);
  await interruptible(async (signal) => {
    const job = options.wait === true ? await followJob(client, found.id, {}, signal) : found;
    const applied = await applyAndReport(client, job, folder, {
      hidden: options.hidden,
      signal,
      say: options.json === true ? () => {} : print,
    });
    if (applied.outside !== undefined)
      note(onOneLine(`${CLI} results ${shortId(job.id)} downloads the files from outside the project: ${listed(applied.outside)}`));
    if (options.json === true) printJson({ job: job.id, ...applied });
    if (!job.session && job.state !== 'done' && options.partial !== true) {
      note(`job ${shortId(job.id)} is ${job.state}, so only the changes of its successful shards were applied`);
      process.exitCode = EXIT.failed;
    }
  });
}
