import { deleteAll } from '#actors/retention/sweep.ts';
import { MIB } from '#contract/primitives.ts';
import { isListed } from '#runtime/errors.ts';

import type { DeploymentParts } from './deployment-parts.ts';

/** A job is replaced after this many shards, or bytes of their inputs and outputs, so that these can be deleted. */
export const SHARDS_PER_JOB = 50_000;
export const BYTES_PER_JOB = 256 * MIB;
/** The finished jobs that are kept for their logs, and how many full jobs they may amount to. */
const KEPT_JOBS = 16;
const KEPT_FULL_JOBS = 4;
const CLEARED_AT_ONCE = 1_000;

/** What the actor knows of a job that it has closed. */
export interface ClosedJob {
  readonly bytes: number;
  /** The hashes of its batches and reports that are in the object store. */
  readonly objects: readonly string[];
  /** Wall clock, ms. */
  readonly at: number;
}

/** Cancels the deployment's jobs that no worker uses, and returns them, newest first. */
async function endUnused({ args }: DeploymentParts, isUsed: (job: string) => boolean): Promise<string[]> {
  const unused = (await args.services.store.deploymentJobs(args.id)).filter((job) => !isUsed(job.id));
  for (const job of unused.filter(({ isOpen }) => isOpen)) {
    await args.jobs.control(job.id, 'cancel', null).catch((error: unknown) => {
      if (!isListed(error) || (error.code !== 'CONFLICT' && error.code !== 'NOT_FOUND')) throw error;
    });
  }
  return unused.map((job) => job.id);
}

/** Deletes all jobs of the deployment, which also erases their data on the machines. Returns the number that could not be deleted yet. */
export async function deleteAllJobs(parts: DeploymentParts): Promise<number> {
  const ids = await endUnused(parts, () => false);
  return ids.length === 0 ? 0 : ids.length - (await parts.args.services.store.deleteJobs({ ids }, parts.context.clock.wall())).length;
}

/** Deletes the unused jobs except the newest, and frees their space at once: a sweep would keep their objects for two more days. */
export async function tidyJobs(parts: DeploymentParts, isUsed: (job: string) => boolean, closed: Map<string, ClosedJob>): Promise<void> {
  const { services, bytesPerJob = BYTES_PER_JOB } = parts.args;
  const { store, objects } = services;
  let total = 0;
  // The size of a job from before this actor's start is unknown.
  const ids = (await endUnused(parts, isUsed)).filter((id, n) => {
    total += closed.get(id)?.bytes ?? bytesPerJob;
    return n >= KEPT_JOBS || total > KEPT_FULL_JOBS * bytesPerJob;
  });
  for (const id of ids.length === 0 ? [] : await store.deleteJobs({ ids }, parts.context.clock.wall())) {
    const { objects: among = [], at: before = 0 } = closed.get(id) ?? {};
    closed.delete(id);
    while (await store.clearDeleted(CLEARED_AT_ONCE, [id]));
    if (among.length > 0) await store.sweepObjects({ before, among }, (batch) => deleteAll(objects, batch));
  }
}
