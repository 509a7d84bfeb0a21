import { takesShards } from '#contract/jobs/open-job.ts';
import { isVisibleTo } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';
import type { JobRow } from '#store/rows.ts';

import { isFinal } from '../job.state.ts';

/**
 * Checks that the job takes appended shards (is open), and belongs to `tenant` unless that is null. @throws GridError NOT_FOUND, CONFLICT
 */
export function requireOpenJob(id: string, job: JobRow | null, tenant: string | null): JobRow {
  if (job === null || !isVisibleTo(tenant, job.id, job.tenant)) {
    throw new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' });
  }
  if (job.spec.open !== undefined) return job;
  throw new GridError('CONFLICT', `job ${id} is not an open job`, { fix: 'submit a job with `open` in place of `shards`' });
}

/** The input of a shard may be code. `tenant` is null for an admin's key. @throws GridError FORBIDDEN */
export function checkAuthor({ id, spec }: JobRow, tenant: string | null): void {
  if (spec.byAdmin !== true || tenant === null) return;
  throw new GridError('FORBIDDEN', `only an admin’s key may add work to job ${id}, because it may run in the sandbox grade "own"`, {
    fix: 'submit an open job with your own key',
  });
}

/** Why the job takes no more shards, or null if it does. */
export function closedRefusal({ id, spec, state, reason }: JobRow): GridError | null {
  if (takesShards(spec) && !isFinal(state)) return null;
  const condition = isFinal(state) ? `${state}${reason === null ? '' : `: ${reason}`}` : 'closed';
  return new GridError('CONFLICT', `job ${id} is ${condition}`, { fix: 'submit another open job for further shards' });
}

/**
 * Checks the shard count given at a close. The client of a job with `open.calls` cannot know it. @throws GridError BAD_REQUEST, CONFLICT
 */
export function checkCount({ id, spec }: JobRow, stated: number | undefined, shards: number): void {
  if (stated === shards || (stated === undefined && spec.open?.calls !== undefined)) return;
  if (stated === undefined)
    throw new GridError('BAD_REQUEST', 'shards: is missing', {
      path: 'shards',
      fix: 'to close an open job, give the number of shards that you have appended',
    });
  throw new GridError('CONFLICT', `shards: job ${id} has ${shards} shards, not ${stated}`, {
    path: 'shards',
    fix: 'close the job after the last append has succeeded',
  });
}
