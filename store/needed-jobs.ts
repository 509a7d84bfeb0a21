import { type JobSpec, needsOf } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * In the transaction that makes a job: those that it needs were looked at before, and a database that failed over since may have lost one.
 *
 * @throws GridError NOT_FOUND
 */
export function refuseWithout(needs: readonly string[], there: { has(id: string): boolean }): void {
  const gone = needs.find((id) => !there.has(id));
  if (gone !== undefined) throw new GridError('NOT_FOUND', `job ${gone}, which it needs, is gone`, { fix: 'submit that job again first' });
}

/** The jobs that must exist when a job with this spec is created. */
export function requiredJobsOf(spec: JobSpec): string[] {
  return [...new Set([...needsOf(spec), ...(spec.retryOf === undefined ? [] : [spec.retryOf])])];
}
