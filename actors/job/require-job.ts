import { isVisibleTo } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

/** A `tenant` of null matches any tenant. @throws GridError NOT_FOUND */
export async function requireJob(store: Pick<Store, 'findJob'>, id: string, tenant: string | null): Promise<JobRow> {
  const job = await store.findJob(id);
  // Another tenant's job looks like a missing one, so that ids cannot be probed.
  if (job === null || !isVisibleTo(tenant, job.id, job.tenant)) {
    throw new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' });
  }
  return job;
}

/** Like `requireJob`, without reading the job's spec, which may name thousands of objects. */
export async function checkJobVisible(store: Pick<Store, 'findJob' | 'jobNames'>, id: string, tenant: string | null): Promise<void> {
  if (!(await store.jobNames([id], tenant)).has(id)) await requireJob(store, id, tenant);
}
