import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { isOwnerOrAdmin } from '#contract/api/owner-check.ts';
import { captureIn } from '#contract/environments/capture.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { isFinal } from '../job.state.ts';
import type { Submitter } from '../jobs.protocol.ts';

/** A repair repeats the marked shards of a captured job (decision 0113). Its id follows from that job's, so no table has to link the two. */

export function repairIdOf(job: string): string {
  return sha256Hex(Buffer.from(`repair ${job}`)).replace(/^(.{8})(.{4})(.{3})(.{3})(.{12}).*/, '$1-$2-4$3-8$4-$5');
}

/** A job's results are those of its repair, so a colleague may not submit one. @throws GridError FORBIDDEN, CONFLICT */
export function checkRepairable({ id, spec, state, submittedBy }: JobRow, by: Submitter): void {
  requireOwner(by, submittedBy, `job ${id}`, isOwnerOrAdmin);
  if (captureIn(spec.env) === undefined || policyOf(spec).retry === 'continue')
    throw new GridError('CONFLICT', `job ${id} is not a captured batch job, so it cannot be repaired`, {
      fix: 'retry it, or submit it again',
    });
  if (!isFinal(state)) throw new GridError('CONFLICT', `job ${id} is ${state}`, { fix: 'wait until it has finished' });
}

/** Adds `repairedBy`, unless the repair was cancelled. */
export async function withRepair(store: Pick<Store, 'findJob'>, summary: JobSummary): Promise<JobSummary> {
  const repair = summary.isCaptured && isFinal(summary.state) ? await store.findJob(repairIdOf(summary.id)) : null;
  return repair?.spec.repairOf === summary.id && repair.state !== 'cancelled' ? { ...summary, repairedBy: repair.id } : summary;
}
