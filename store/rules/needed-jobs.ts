import { type JobSpec, needsOf } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * Checks the required jobs again inside the transaction that creates a job, because a database failover may have lost one since the first
 * check.
 *
 * @throws GridError NOT_FOUND
 */
export function requireJobs(needs: readonly string[], existing: { has(id: string): boolean }): void {
  const gone = needs.find((id) => !existing.has(id));
  if (gone !== undefined)
    throw new GridError('NOT_FOUND', `the required job ${gone} no longer exists`, { fix: 'submit that job again first' });
}

/** The jobs that must exist when a job with this spec is created. */
export function requiredJobsOf(spec: JobSpec): string[] {
  return [...new Set([...needsOf(spec), ...(spec.retryOf === undefined ? [] : [spec.retryOf])])];
}
