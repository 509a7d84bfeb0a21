import { createHash, hash } from 'node:crypto';

import type { Audience } from '#actors/feed/feed.actor.ts';
import { attachmentsOfJob } from '#actors/job/evidence/attachments.ts';
import { isFinal } from '#actors/job/job.state.ts';
import { LogStream } from '#contract/agent/attempt-report.ts';
import { attachmentLine, type JobUpdate, outputLine, type UpdateQuery } from '#contract/api/job-update.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { MAX_SHARD_REPORTS, type ShardReport } from '#contract/api/shard-reports.ts';
import { SHARD_STATES } from '#contract/jobs/job-states.ts';

import type { GatewayArgs } from '../context.ts';

/** The changes of a running job are gathered for this long, so that a response carries many results. Its end is reported at once. */
const GATHER_MS = 250;
/** The number of shards that are read at once for the digest. */
const DIGEST_PAGE_SHARDS = 20_000;

const FINISHED = SHARD_STATES.map((state) => state === 'provisional' || state === 'sealed' || state === 'failed');

type Listener = (hasEnded: boolean) => void;

/** The estimate of the time left changes with the clock alone, so it is not part of the version. */
function versionOf({ progress, ...job }: JobSummary): string {
  return hash('sha256', JSON.stringify([job, progress?.fraction, progress?.noEstimate])).slice(0, 16);
}

/** Answers the long polls for jobs. The live feed wakes them, so a job that does not change costs nothing. */
export class JobUpdates {
  readonly #args: Pick<GatewayArgs, 'jobs' | 'services' | 'host'>;
  readonly #listeners = new Map<string, Set<Listener>>();

  constructor(args: Pick<GatewayArgs, 'jobs' | 'services' | 'host'>) {
    this.#args = args;
  }

  /** Returns an audience (a receiver of the live feed) that wakes the waiting requests, and passes everything on to `next`. */
  observing(next: Audience): Audience {
    return {
      ...next,
      jobChanged: (summary) => {
        for (const listener of this.#listeners.get(summary.id) ?? []) listener(isFinal(summary.state));
        next.jobChanged(summary);
      },
    };
  }

  /** `left` is aborted when the client has gone. @throws GridError NOT_FOUND */
  async next(id: string, tenant: string | null, query: UpdateQuery, left: AbortSignal): Promise<JobUpdate> {
    const job = await this.#changed(id, tenant, query, left);
    const { from, logs, logsAfter: after = '' } = query;
    const sealed = job.state === 'done' || (job.state === 'failed' && (await this.#args.services.store.findManifest(id)) !== null);
    const reports = from === undefined || left.aborted ? [] : await this.#reports(job, tenant, from);
    const isLast = sealed && from !== undefined && from + reports.length >= job.shards;
    const update = { job, version: versionOf(job), sealed, reports, ...(isLast && (await this.#digests(job))) };
    if (logs === undefined || left.aborted) return update;
    const streams = logs === 'all' ? LogStream.options : [logs];
    return { ...update, logs: await this.#args.jobs.logs(id, { index: null, streams, order: 'arrival', after }, tenant) };
  }

  async #changed(id: string, tenant: string | null, { seen, waitMs = 0 }: UpdateQuery, left: AbortSignal): Promise<JobSummary> {
    const { jobs, host } = this.#args;
    if (seen === undefined || waitMs === 0) return jobs.summary(id, tenant);
    const { promise: woken, resolve: wake } = Promise.withResolvers<void>();
    let hasChanged = false;
    let hasGathered = false;
    const listener: Listener = (hasEnded) => {
      hasChanged = true;
      if (hasEnded || hasGathered) wake();
    };
    const timers = [
      host.scheduler.after(waitMs, wake),
      host.scheduler.after(GATHER_MS, () => {
        hasGathered = true;
        if (hasChanged) wake();
      }),
    ];
    left.addEventListener('abort', () => wake());
    // The listener is added before the job is read, so that no change is missed in between.
    const listeners = this.#listeners.get(id) ?? new Set();
    this.#listeners.set(id, listeners.add(listener));
    try {
      const job = await jobs.summary(id, tenant);
      if (isFinal(job.state)) return job;
      if (versionOf(job) !== seen) listener(false);
      await woken;
      return left.aborted ? job : await jobs.summary(id, tenant);
    } finally {
      for (const timer of timers) timer.cancel();
      listeners.delete(listener);
      if (listeners.size === 0) this.#listeners.delete(id);
    }
  }

  async #reports({ id, state, maxError, counts, shards }: JobSummary, tenant: string | null, from: number): Promise<ShardReport[]> {
    const { jobs } = this.#args;
    const limit = Math.min(from + MAX_SHARD_REPORTS, shards);
    let to = limit;
    if (!isFinal(state)) {
      // With `maxError`, results are accepted by reputation, and any of them may be withdrawn until the job is sealed.
      if (maxError !== undefined || counts.provisional + counts.failed <= from) return [];
      const { states } = await jobs.snapshot(id, tenant);
      for (to = from; to < limit && FINISHED[states[to] ?? 0] === true;) to += 1;
      // The exit code of a shard that has just ended may not be written to the store yet.
      if (to > from) await jobs.storeReports(id);
    }
    const reports = to > from ? await jobs.shardReports(id, { from, to }, tenant) : [];
    const open = isFinal(state) ? -1 : reports.findIndex((report) => report.output === null && report.state !== 'failed');
    return open < 0 ? reports : reports.slice(0, open);
  }

  async #digests(job: JobSummary): Promise<Pick<JobUpdate, 'outputsDigest' | 'attachmentsDigest'>> {
    const { id, shards } = job;
    const { services } = this.#args;
    const digest = createHash('sha256');
    for (let from = 0; from < shards; from += DIGEST_PAGE_SHARDS) {
      const rows = await services.store.shardsOf(id, { from, to: from + DIGEST_PAGE_SHARDS });
      digest.update(rows.map(({ index, output }) => outputLine(index, output)).join(''));
    }
    const attached = Array.from(await attachmentsOfJob(services, job), ([index, attachment]) => attachmentLine(index, attachment));
    return { outputsDigest: digest.digest('hex'), ...(attached.length > 0 && { attachmentsDigest: hash('sha256', attached.join('')) }) };
  }
}
