import { CLI } from '#bin/terminal/cli-name.ts';
import { note } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { isBucketUrl, PrefixUrl, prefixUrl } from '#contract/data/buckets.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import type { BackgroundUpload } from './background-upload.ts';
import { outlivesTerminal } from './hangup.ts';
import { interruptible } from '../interruptible.ts';
import type { Repairer } from './run/repair-run.ts';

/** What becomes of a job when the command that follows it ends early, and how the user returns to it. */

export interface Destinations {
  /** The folder or the prefix in a bucket that the user named. Without one, files go to `./results`, and standard output is only printed. */
  readonly out?: string | undefined;
  /** Deletes the files that only earlier jobs wrote to that prefix. */
  readonly prune?: boolean | undefined;
  /** The folder that `./results` is in. Default: the current one. */
  readonly base?: string | undefined;
  /** With `--apply`: the folder that gets the changes. */
  readonly project?: string | undefined;
  /** The CSV file for the job's table; `-` is stdout. */
  readonly table?: string | undefined;
}

/** The prefix in a bucket, if `--out` names one. @throws GridError BAD_REQUEST */
export function prefixOf({ out, prune }: Destinations): string | undefined {
  if (prune === true && !isBucketUrl(out ?? ''))
    throw new GridError('BAD_REQUEST', 'this option needs a bucket as output', { path: '--prune', fix: 'add --out s3://BUCKET/PREFIX' });
  if (out === undefined || !isBucketUrl(out)) return undefined;
  const [issue] = PrefixUrl.safeParse(out).error?.issues ?? [];
  if (issue !== undefined) throw new GridError('BAD_REQUEST', issue.message, { path: '--out' });
  return prefixUrl(out);
}

/** The command that follows a job again and delivers to the same places. */
export function returnCommand(id: string, { out, table, prune, project }: Destinations): string {
  const flags = Object.entries({ out, table }).map(([name, value]) => (value === undefined ? '' : ` --${name} ${shellWord(value)}`));
  return `${CLI} results ${id} --wait${flags.join('')}${prune === true ? ' --prune' : ''}${project === undefined ? '' : ' --apply'}`;
}

export interface Following extends Destinations {
  /** Whether Ctrl-C and SIGTERM cancel the job. A hangup and a lost connection do so only during its upload. */
  readonly cancels: boolean;
  readonly upload?: BackgroundUpload | undefined;
  /** Its job takes the place of the one that was submitted. */
  readonly repairer?: Repairer | undefined;
}

/** Runs `work`, which follows a job and delivers its results. If it is interrupted or loses the grid, this says how to return. */
export async function whileFollowing(
  client: GridClient,
  job: JobSummary,
  options: Following,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const command = returnCommand(shortId(job.id), options);
  const afterLoss = options.upload ? 'If the connection is lost after the upload' : 'After a lost connection';
  // The hint is printed in advance, because it cannot be shown once the terminal has closed.
  if (options.cancels && process.stderr.isTTY) note(`Ctrl-C cancels it. ${afterLoss}, return with: ${command}`);
  if (outlivesTerminal()) process.once('SIGHUP', () => note(`hangup ignored; if this process ends, return with: ${command}`));
  await interruptible(async (signal) => {
    try {
      await work(signal);
    } catch (cause) {
      if (options.upload?.isComplete === false) {
        if (signal.aborted) await client.control(job.id, 'cancel').catch(() => {});
        throw cause;
      }
      if (signal.aborted) {
        const isHangup = Refusal.is(signal.reason) && signal.reason.code === 'SIGHUP';
        note(
          options.cancels && !isHangup
            ? await cancel(client, options.repairer?.job ?? job, command)
            : `job ${shortId(job.id)} stays on the grid; return with: ${command}`,
        );
      }
      if (!(cause instanceof GridError) || cause.status < 500) throw cause;
      throw new GridError(cause.code, cause.message, { fix: `the job stays on the grid; return with: ${command}`, cause });
    }
  });
}

/** Returns the line that says what became of the job. */
async function cancel(client: GridClient, { id }: JobSummary, command: string): Promise<string> {
  const short = shortId(id);
  const job = await client.control(id, 'cancel').catch(() => client.job(id).catch(() => null));
  if (job === null) return `the grid does not answer, so job ${short} was not cancelled; run \`${CLI} cancel ${short}\` when it is back`;
  if (!isOver(job)) return `job ${short} continues; return with: ${command}`;
  if (job.state === 'done') return `job ${short} is done; get its results with: ${command}`;
  return `job ${short} is ${job.state}; \`${CLI} retry ${short} --failed\` runs the remaining shards`;
}
