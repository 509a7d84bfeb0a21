import { setTimeout as sleep } from 'node:timers/promises';

import { isOver } from '#contract/api/job-status.ts';
import type { JobUpdate, UpdateQuery } from '#contract/api/job-update.ts';
import { nullIfNotFound } from '#runtime/errors.ts';

import type { GridApi } from '../grid-api.ts';

/** Coordinators up to data format 2 have no `GET /api/jobs/ID/updates`. These functions get the same answers from their routes. */

const POLL_MS = 200;

/** Reports come only once the job has ended. */
export async function pollJob(client: GridApi, id: string, { seen, from }: UpdateQuery): Promise<JobUpdate> {
  if (seen !== undefined) await sleep(POLL_MS);
  const job = await client.job(id);
  const { pending, leased, voting, provisional } = job.counts;
  const ranToEnd = job.state === 'failed' && pending + leased + voting === 0 && provisional > 0;
  const receipts = ranToEnd ? await client.openReceipts(id).catch(nullIfNotFound) : null;
  await receipts?.body?.cancel();
  const reports = isOver(job) && from !== undefined && from < job.shards ? await client.shardReports(id, from) : [];
  return { job, version: '', sealed: job.state === 'done' || receipts !== null, reports };
}
