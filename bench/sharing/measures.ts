import { HOUR, type Job, type JobResult, MINUTE, weightOf } from './workload.ts';

/** The mean of a value over some of the jobs. A job that does not count has no value. */
export type Measure = (job: Job, result: JobResult, sinceLastSubmission: number) => number | undefined;

/** In percent, of the one-core jobs of people with nothing running. */
export const startedInAMinute: Measure = (job, { hadNothingRunning, startedAt }) =>
  isSmall(job) && hadNothingRunning ? 100 * Number(startedAt - job.submitAt <= MINUTE) : undefined;

/** In percent, of the jobs of one core or GPU whose owner had submitted nothing for an hour. */
export const smallDelayed: Measure = (job, result, since) => (isSmall(job) && since >= HOUR ? delayed(job, result) : undefined);

/** The same for a larger shard. A rule can favour small jobs by starving these. */
export const largeDelayed: Measure = (job, result, since) =>
  job.shards === 1 && !isSmall(job) && since >= HOUR ? delayed(job, result) : undefined;

/** From submission to end, for jobs whose shards together run for over eight hours. */
export const longJobHours: Measure = (job, { finishedAt }) =>
  job.shards * job.seconds > 8 * HOUR ? (finishedAt - job.submitAt) / HOUR : undefined;

function isSmall(job: Job): boolean {
  return job.shards === 1 && weightOf(job) === 1;
}

/** The delay is taken at the end, so that suspensions and restarts count. */
function delayed(job: Job, { finishedAt }: JobResult): number {
  return 100 * Number(finishedAt - job.submitAt - job.seconds > 10 * MINUTE);
}

export function valuesOf(measure: Measure, jobs: readonly Job[], results: readonly JobResult[]): number[] {
  const submittedAt = new Map<string, number>();
  return jobs.flatMap((job, index) => {
    const result = results[index];
    const since = job.isContinuation === true ? 0 : job.submitAt - (submittedAt.get(job.person) ?? -Infinity);
    if (job.isContinuation !== true) submittedAt.set(job.person, job.submitAt);
    return (result && measure(job, result, since)) ?? [];
  });
}
