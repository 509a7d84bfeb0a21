import type { Audience } from '#actors/feed/feed.actor.ts';
import { needsOf } from '#contract/jobs/job-spec.ts';
import { isPrivateJob, isServerJob } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';

import type { JobService } from './jobs.protocol.ts';

function checkNamed(id: unknown): void {
  if (typeof id === 'string' && isPrivateJob(id)) throw new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' });
}

/** For a route that reads the store directly. @throws GridError NOT_FOUND for a private job */
export function publicJobId(id: string): string {
  checkNamed(id);
  return id;
}

function checkNew(id: string): void {
  if (isPrivateJob(id) || isServerJob(id))
    throw new GridError('CONFLICT', 'this job id is reserved', { path: 'id', fix: 'use a fresh random UUID' });
}

/** The service for API keys, to which a private job does not exist. Every method whose first argument is a job's id is covered. */
export function withoutPrivateJobs(service: JobService): JobService {
  const methods = Object.entries(service) as [string, (...args: unknown[]) => unknown][];
  const guarded = methods.map(([name, method]) => [name, async (...args: unknown[]) => (checkNamed(args[0]), method(...args))]);
  const jobs = Object.fromEntries(guarded) as JobService;
  return {
    ...jobs,
    async submit(submission, by) {
      checkNew(submission.id);
      for (const id of needsOf(submission.spec)) checkNamed(id);
      return service.submit(submission, by);
    },
    async retry(job, id, ...rest) {
      checkNew(id);
      return jobs.retry(job, id, ...rest);
    },
    // The first argument of `list` is a tenant's name, and the store lists no private job.
    list: (...args) => service.list(...args),
    reload: () => service.reload(),
  };
}

/** Hides private jobs from live updates. */
export function withoutPrivateUpdates(audience: Audience): Audience {
  return {
    ...audience,
    job: (delta) => (isPrivateJob(delta.summary.id) ? undefined : audience.job(delta)),
    jobChanged: (summary) => (isPrivateJob(summary.id) ? undefined : audience.jobChanged(summary)),
    jobsGone(ids) {
      const known = ids.filter((id) => !isPrivateJob(id));
      if (known.length > 0) audience.jobsGone(known);
    },
  };
}
