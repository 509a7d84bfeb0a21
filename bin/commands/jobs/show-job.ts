import { failureSummary } from '#bin/terminal/failure-summary.ts';
import { jobLines } from '#bin/terminal/job-summary.ts';
import { missedLines } from '#bin/terminal/missed-lines.ts';
import { note, onOneLine, print, printJson, timeText } from '#bin/terminal/print.ts';
import type { JobDescription } from '#contract/api/job-description.ts';
import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { commandText } from '#contract/jobs/command-text.ts';
import { whyWaiting } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { callsText, jobFacts } from '#sdk/client/job-facts.ts';
import { missedBy, recallOrigin } from '#sdk/client/missed/job-misses.ts';

const MAX_COMMAND_LENGTH = 2_000;

export function commandLines({ kind, calls, command }: Pick<JobDescription, 'kind' | 'calls' | 'command'>): string[] {
  if (kind === 'build') return ['runs: the build of an environment'];
  if (calls !== undefined) return [`runs: ${callsText(calls)}`];
  const text = commandText(command).trimEnd();
  const lines = (text.length > MAX_COMMAND_LENGTH ? `${text.slice(0, MAX_COMMAND_LENGTH)}… (--json has all of it)` : text).split('\n');
  return lines.map((line, n) => `${n === 0 ? 'command:' : '        '} ${line}`);
}

function descriptionLines(description: JobDescription, job: JobSummary): string[] {
  // `jobLines` has the environment, with its id and its build.
  const facts = jobFacts(description, job).filter(({ label }) => label !== 'Environment');
  return [
    ...commandLines(description),
    ...facts.map(({ label, text: fact }) => `${label.toLowerCase()}: ${fact}`),
    `submitted: by ${job.submittedBy} at ${timeText(job.submittedAt)}`,
  ].map((line) => `  ${onOneLine(line)}`);
}

/** `corpgrid jobs ID`: what the job runs, its state, and its failures. */
export async function showJob(client: GridClient, id: string, asJson: boolean): Promise<void> {
  const job = await client.job(id);
  if (job.isRestricted === true) {
    if (asJson) return printJson(job);
    const owner = `  submitted: by ${job.submittedBy} at ${timeText(job.submittedAt)}; only its owner and admins see more`;
    return [...jobLines(job, null, false), onOneLine(owner)].forEach((line) => print(line));
  }
  // The description needs the object store, and the state does not.
  const description = await client.describeJob(id).catch((error: unknown) => {
    note(`the job's command and inputs cannot be shown: ${error instanceof Error ? error.message : String(error)}`);
    return null;
  });
  if (asJson) return printJson({ ...job, ...(description && { command: description.command, description }) });
  // A build, or a job to which a client appends shards (`open`), cannot be retried or submitted again with other flags.
  const hasFlags = description?.kind !== 'build' && job.open === undefined;
  const hints = { quotesLog: true, isStep: !hasFlags };
  const { lines: failures } = description === null ? { lines: [] } : await failureSummary(client, job, hints);
  const reasons =
    failures.length === 0 ? job.reasons : job.reasons.map((each) => ({ ...each, reason: job.failure?.message ?? each.reason }));
  const [title = '', ...state] = jobLines({ ...job, reasons }, await whyWaiting(client, job), hasFlags);
  for (const line of [title, ...(description === null ? [] : descriptionLines(description, job)), ...state, ...failures]) print(line);
  // Another machine's files say nothing about the job.
  if (isOver(job) && recallOrigin(id) !== undefined && job.repairedBy === undefined)
    for (const line of missedLines(await missedBy(client, job))) print(`  ${line}`);
}
