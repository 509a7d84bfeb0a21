import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { requireObjects } from '#actors/services/ownership/claim-objects.ts';
import type { Services } from '#actors/services.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import { shardInputsOf } from '#contract/jobs/spec-objects.ts';
import { GridError, isListed } from '#runtime/errors.ts';
import { emptyTally } from '#store/job-tally.ts';

import type { UploadOrder } from '../job.protocol.ts';
import { isFinal } from '../job.state.ts';
import type { JobRoutes } from '../jobs.protocol.ts';
import { requireJob } from '../require-job.ts';
import { jobSummary } from '../views/job-view.ts';
import { checkReport } from './upload-rules.ts';

/** Passes a report to the job's actor, without reading the spec. For a job that has ended, it claims the inputs, which a retry needs. */
export async function reportUpload(services: Services, jobs: JobRoutes, id: string, order: UploadOrder, at: number): Promise<JobSummary> {
  const actor = await jobs.find(id, SLOW_ASK);
  // An error that is not listed means that the actor has stopped, crashed or moved.
  const summary = await actor?.uploaded(order, SLOW_ASK).catch((error: unknown) => (isListed(error) ? Promise.reject(error) : undefined));
  if (summary !== undefined && !(isFinal(summary.state) && lacksInputs(summary))) return summary;
  const job = await requireJob(services.store, id, order.by.role === 'admin' ? null : order.by.tenant);
  if (lacksInputs(job) && !isFinal(job.state)) {
    // The notification of the submission may have been lost.
    jobs.created(id);
    throw new GridError('UNREACHABLE', `job ${id} is restarting, or moving to another coordinator`, { fix: 'repeat the request' });
  }
  if (lacksInputs(job)) {
    const inputs = shardInputsOf(job.spec);
    await requireObjects(services, checkReport(job, order, inputs.length), inputs.slice(job.upload.objects, order.objects), at);
  }
  return jobSummary(job, (await services.store.tallyJobs([id])).get(id) ?? emptyTally());
}
