import { type JobSummary, restsOnTrusted } from '#contract/api/live.ts';

import { decidedWord } from './job-progress.ts';
import { EXIT, onOneLine, say } from './print.ts';

/** A job is a success when it is done; any other end is a failure of the work. */
export function exitFor(summary: JobSummary): void {
  if (summary.state === 'failed' || summary.state === 'cancelled') process.exitCode = EXIT.failed;
}

export function sayJob(job: JobSummary, waiting: string | null = null): void {
  const settled = job.counts.sealed + job.counts.provisional;
  const trusted = restsOnTrusted(job);
  say(`${onOneLine(job.name)} (${job.id})`);
  say(
    `  ${job.state}: ${settled} of ${job.shards} shards ${decidedWord(job)}, ${job.votes} votes, ${job.maxError === undefined ? `quorum ${job.quorum}` : `error at most ${job.maxError}`}${job.verified ? '' : ' (unverified: nobody checked the results)'}`,
  );
  if (trusted) say('  where fewer devices than the quorum agreed, one that the grid trusts decided');
  if (waiting !== null) return say(`  ${waiting}`);
  for (const { reason, shards } of job.reasons) say(`  ${shards > 1 ? `${shards} shards: ` : ''}${reason}`);
}
