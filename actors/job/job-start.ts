import { lacksEnvironment, resolveEnvironment } from '#actors/services/environments/resolve-environment.ts';
import { releaseBytes } from '#actors/services/storage/admit-bytes.ts';
import { awaitedUrls } from '#contract/jobs/job-sources.ts';
import { type JobSpec, needsOf } from '#contract/jobs/job-spec.ts';
import { SKIPPED } from '#contract/jobs/needs.ts';
import { isListed } from '#runtime/errors.ts';

import { checkNeeds, withFailedNeeds, withInputs } from './job-needs.ts';
import type { JobContext, JobRecord } from './job-record.ts';
import type { JobServices } from './job.store.ts';
import { receiveSources } from './sources/receive-sources.ts';
import { findReusable } from './reuse.ts';

/** A job that needs other jobs polls them this often, even without a notification: they may belong to another coordinator. */
const POLL_MS = 5_000;
/** Each new try lists the job's buckets, and their owners may pay for each request. */
const RELIST_MS = 60_000;

export interface JobStartOptions {
  readonly context: JobContext;
  readonly services: JobServices;
  readonly job: JobRecord;
  readonly epoch: number;
  /** Aborted when the actor stops. */
  readonly signal: AbortSignal;
  /** Wakes the actor of a build job that this one has created. */
  readonly onBuildCreated: (build: string) => void;
  /** Awaited when the spec is final, before the job runs. */
  readonly beforeStart: () => Promise<void>;
  /** Called after every check, which may have started or failed the job. */
  readonly onChecked: () => void;
}

/** Whether the job stays queued until the function of `createJobStart` starts it. */
export function needsPreparation(spec: JobSpec): boolean {
  return (
    needsOf(spec).length + awaitedUrls(spec).length > 0 ||
    lacksEnvironment(spec) ||
    (spec.cache === true && spec.reusedShards === undefined)
  );
}

/**
 * Returns a function that checks the jobs and the environment that a queued job needs, and starts it when all are there. It repeats the
 * check until then.
 */
export function createJobStart({
  context,
  services,
  job,
  epoch,
  signal,
  onBuildCreated,
  beforeStart,
  onChecked,
}: JobStartOptions): () => void {
  let state: 'idle' | 'checking' | 'check again' = 'idle';
  let pollMs = POLL_MS;

  function check(): void {
    if (job.state !== 'queued') return;
    if (state !== 'idle') return void (state = 'check again');
    state = 'checking';
    context.pipe(startIfReady().catch(waitForRoom), (result) => {
      const isStale = state === 'check again';
      state = 'idle';
      // The database or the object store may be unavailable. The next poll retries.
      if (!result.ok) services.log.warn({ job: job.row.id, error: result.error }, 'the dependencies of a job could not be read');
      onChecked();
      if (isStale) check();
      else if (job.state === 'queued') context.after(pollMs, check);
    });
  }

  async function startIfReady(): Promise<void> {
    const needs = await checkNeeds(services.store, job.row);
    if (needs.type === 'broken') return void (await job.move(['queued'], 'failed', needs.reason, needs.failure));
    if (needs.type === 'skipped') return void (await job.move(['queued'], 'cancelled', SKIPPED));
    if (needs.type === 'met' && !(await replaceSpec(withFailedNeeds(job.row.spec, needs.failed)))) return reload();
    const resolver = { services, at: context.clock.wall(), random: () => context.random(), created: onBuildCreated };
    const environment = await resolveEnvironment(resolver, job.row);
    if (environment.type === 'broken') return void (await job.move(['queued'], 'failed', environment.reason));
    if (!(await replaceSpec(environment.spec))) return reload();
    if (environment.type === 'ready' && environment.warning !== undefined) job.warn('environment', environment.warning);
    const wait = environment.type === 'waiting' ? environment : needs;
    if (wait.type === 'waiting') {
      if (job.row.reason !== wait.reason) await job.move(['queued'], 'queued', wait.reason);
      return;
    }
    if (awaitedUrls(job.row.spec).length > 0) {
      pollMs = RELIST_MS;
      // A coordinator that was killed has left its reservation of storage.
      await services.store.discardUploads(job.row.tenant, job.row.id);
      if (!(await job.move(['queued'], 'queued', 'reads its inputs from a bucket'))) return;
    }
    const onProgress = (text: string): void => job.showProgress('queued', text);
    try {
      const reception = await receiveSources(services, job.row, { at: context.clock.wall(), signal, onProgress });
      if (reception.type === 'broken') return void (await job.move(['queued'], 'failed', reception.reason));
      if (!(await replaceSpec(reception.spec))) return await reload();
    } finally {
      if (job.row.spec.buckets !== undefined) await releaseBytes(services, job.row.tenant, job.row.id, context.clock.wall());
    }
    if (!(await replaceSpec(await withInputs(services, job.row.spec, context.clock.wall())))) return reload();
    // A repair would reuse the results that it is meant to replace.
    const mayReuse = job.row.spec.cache === true && job.row.spec.repairOf === undefined;
    if (mayReuse && job.row.spec.reusedShards === undefined && !(await reuseResults())) return reload();
    await beforeStart();
    await job.move(['queued'], 'running');
  }

  /** The job's inputs do not fit its tenant's storage quota. The next poll tries again. */
  async function waitForRoom(error: unknown): Promise<void> {
    if (!isListed(error) || error.code !== 'STORAGE_QUOTA') throw error;
    const reason = `${error.message}: ${error.fix}`;
    if (job.row.reason !== reason) await job.move(['queued'], 'queued', reason);
  }

  /** False if the job is no longer queued. */
  async function replaceSpec(spec: JobSpec): Promise<boolean> {
    if (spec === job.row.spec) return true;
    if (!(await services.store.resolveSpec(job.row.id, epoch, spec))) return false;
    job.update({ spec });
    return true;
  }

  async function reuseResults(): Promise<boolean> {
    const reused = await findReusable(services, job.row, (index) => job.shards.get(index) === 'pending', context.clock.wall());
    const spec = { ...job.row.spec, reusedShards: reused.length };
    if (!(await services.store.reuseShards(job.row.id, epoch, spec, reused))) return false;
    for (const { index } of reused) job.shards.set(index, 'provisional');
    job.update({ spec });
    return true;
  }

  /** The stored job has changed: an earlier incarnation wrote it, or this one did and the response was lost. */
  async function reload(): Promise<void> {
    const row = await services.store.findJob(job.row.id);
    if (row === null) return;
    if (row.spec.reusedShards !== job.row.spec.reusedShards) {
      const reused = await services.store.reusedVotes(row.id, null);
      job.update({ spec: row.spec });
      for (const { index } of reused) job.shards.set(index, 'provisional');
    }
    // More inputs and warnings may have arrived since the row was read.
    const { upload: _upload, warnings: _warnings, ...stored } = row;
    if (job.state === 'queued') job.update(stored);
  }

  return check;
}
