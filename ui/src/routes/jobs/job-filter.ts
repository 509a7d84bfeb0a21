import { jobStatus, type JobStatus } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';

export const JOB_FILTERS = ['all', 'open', 'running', 'waiting', 'done', 'failed', 'builds'] as const;
export type JobFilter = (typeof JOB_FILTERS)[number];

const STATUSES: Record<Exclude<JobFilter, 'all' | 'builds'>, readonly JobStatus[]> = {
  open: ['queued', 'waiting', 'unplaceable', 'suspended', 'running', 'paused', 'sealing'],
  running: ['running', 'sealing'],
  waiting: ['queued', 'waiting', 'unplaceable', 'suspended'],
  done: ['done'],
  failed: ['failed', 'cancelled'],
};

export function jobsIn<Job extends JobSummary>(filter: JobFilter, jobs: readonly Job[]): Job[] {
  if (filter === 'builds') return jobs.filter(({ isBuild }) => isBuild);
  return jobs.filter((job) => !job.isBuild && (filter === 'all' || STATUSES[filter].includes(jobStatus(job))));
}

type SortKey = Pick<JobSummary, 'submittedAt' | 'id'>;

export function newestFirst(a: SortKey, b: SortKey): number {
  return b.submittedAt - a.submittedAt || (a.id < b.id ? 1 : -1);
}
