import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';

import type { Repairer } from './repair-run.ts';

type RepairerOf = (submitted: JobSummary) => Promise<Repairer | undefined>;

/**
 * Calls `submit` with the jobs, and a function that gives the repairer of a single one. That job stays open until `submit` has
 * settled, because later trials need its rows and files.
 */
export async function withRepairer<T>(
  client: GridClient,
  jobs: readonly PackedJob[],
  submit: (jobs: readonly PackedJob[], repairerOf: RepairerOf) => Promise<T>,
): Promise<T> {
  const [job] = jobs;
  const origin = job?.origin;
  if (jobs.length > 1 || job?.repair === undefined || origin === undefined || origin.isUnwatched || job.spec.publish)
    return submit(jobs, async () => undefined);
  const repairerOf: RepairerOf = async ({ session }) =>
    session ? undefined : new (await import('./repair-run.ts')).Repairer(client, job, origin);
  return submit([{ ...job, close: () => undefined }], repairerOf).finally(() => job.close());
}
