import type { JobSummary } from '#contract/api/live.ts';
import { MAX_JOBS } from '#contract/jobs/job-file.ts';
import { nullIfNotFound } from '#runtime/errors.ts';

import type { JobService } from '../jobs.protocol.ts';

/** A job names only its predecessors, so its successors are searched for in two pages of the tenant's job list. */
const PAGE_JOBS = 500;
/** The jobs of one file are submitted within this time of each other. */
const SAME_FILE_MS = 60_000;
const LAST_ID = 'ffffffff-ffff-ffff-ffff-ffffffffffff';

function before({ from = [], needs = [] }: JobSummary): string[] {
  return [...from, ...needs];
}

/**
 * The job and those that `from` and `needs` connect it with, oldest first. If there are more than a job file can hold, the nearest are
 * returned.
 */
export async function pipelineOf(jobs: Pick<JobService, 'summary' | 'list'>, job: JobSummary): Promise<JobSummary[]> {
  const { tenant, submittedAt } = job;
  const pages = await Promise.all([
    jobs.list(tenant, PAGE_JOBS),
    jobs.list(tenant, PAGE_JOBS, { before: { submittedAt: submittedAt + SAME_FILE_MS, id: LAST_ID } }),
  ]);
  const listed = new Map(pages.flat().map((each) => [each.id, each]));
  const after = Map.groupBy(
    [...listed.values()].flatMap((later) => before(later).map((id) => ({ id, later: later.id }))),
    ({ id }) => id,
  );
  const steps: JobSummary[] = [];
  const reached = new Set([job.id]);
  for (const id of reached) {
    const step = id === job.id ? job : (listed.get(id) ?? (await jobs.summary(id, tenant).catch(nullIfNotFound)));
    if (step === null) continue;
    if (steps.push(step) === MAX_JOBS) break;
    for (const other of [...before(step), ...(after.get(id) ?? []).map(({ later }) => later)]) reached.add(other);
  }
  return steps.sort((a, b) => a.submittedAt - b.submittedAt || (a.id < b.id ? -1 : 1));
}
