import { roughDuration } from '#contract/data/duration-text.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { GridError } from '#runtime/errors.ts';
import type { JobRow } from '#store/rows.ts';
import { suspendedUntil } from '#store/rules/attempt-rules.ts';
import type { Store } from '#store/store.ts';

/** The job's spec with the time limit that applies now. */
export function withChangedTimeLimit({ spec, timeLimitSeconds }: JobRow): JobSpec {
  return timeLimitSeconds === undefined ? spec : { ...spec, limits: { ...spec.limits, timeoutSeconds: timeLimitSeconds } };
}

/** @throws GridError CONFLICT if the job's time limit cannot be changed, or if the new limit would end the job at once */
export async function checkTimeLimit(store: Pick<Store, 'attemptsOf'>, job: JobRow, seconds: number, at: number): Promise<void> {
  if (!policyOf(job.spec).mayChangeTimeLimit) {
    const fix = `when the job has ended, \`corpgrid retry ${job.id} --failed --time DURATION\` repeats the shards that needed longer`;
    throw new GridError('CONFLICT', 'only the time limit of a session can be changed', { fix });
  }
  for (const attempt of (await store.attemptsOf(job.id, 0)).filter(({ state }) => state === 'leased')) {
    const ranSeconds = (at - attempt.leasedAt - suspendedUntil(attempt, at)) / 1_000;
    if (seconds > ranSeconds) continue;
    const fix = 'the limit counts from the session’s start, so give a longer time, or cancel the session to end it now';
    throw new GridError('CONFLICT', `the session has already run for ${roughDuration(ranSeconds)}`, { fix });
  }
}
