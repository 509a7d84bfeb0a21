import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import { explainJob } from '#actors/waits/explain-job.ts';
import type { JobSnapshot } from '#contract/api/live.ts';
import { shownTargets } from '#contract/api/notices.ts';
import { isWatched } from '#contract/jobs/job-spec.ts';
import { NO_RECORD, RECORD_PAGE_SHARDS } from '#contract/agent/watch-record.ts';
import { ActorClosed } from '#runtime/actor/errors.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { RECORD_BOUNDS } from '#store/attempt-reports.ts';
import { emptyTally } from '#store/job-tally.ts';
import type { JobRow } from '#store/rows.ts';

import { createDeletionService } from './deletion-service.ts';
import { checkTimeLimit, withChangedTimeLimit } from './time-limit.ts';
import { describeJob } from './views/describe-job.ts';
import { readJobFiles } from './views/job-files.ts';
import { specForRerun } from './job-needs.ts';
import { shareObjects } from './job-objects.ts';
import { jobSummary, listedSummary } from './views/job-view.ts';
import type { JobRef } from './job.protocol.ts';
import { isFinal, ShardTable } from './job.state.ts';
import type { JobService, JobRoutes } from './jobs.protocol.ts';
import { createOpenJobService } from './open/open-job-service.ts';
import { readLogs } from './views/read-logs.ts';
import { withRepair } from './retry/repair.ts';
import { asSubmitted, checkRepeatable } from './retry/retry-spec.ts';
import { checkJobVisible, requireJob } from './require-job.ts';
import { createResultService } from './evidence/result-service.ts';
import { createSubmissionService } from './submission-service.ts';
import { readShard } from './views/shard-detail.ts';
import { ShardReports } from './views/shard-reports.ts';

/** The timeout for a request to a job's actor. */
const ASK = { timeoutMs: 10_000 };

export interface JobServiceArgs {
  readonly services: Services;
  readonly jobs: JobRoutes;
  readonly placement: GridPlacement;
  readonly feed: FeedRef;
  readonly clock: Clock;
}

/** Serves users' requests about jobs. It reads the store itself, because a query in the JobsActor would delay every vote. */
export function createJobService({ services, jobs, placement, feed, clock }: JobServiceArgs): JobService {
  const { store, objects } = services;
  const shardReports = new ShardReports(services, () => clock.wall());

  async function storedSnapshot(job: JobRow): Promise<JobSnapshot> {
    const [states, tallies] = await Promise.all([store.shardStates(job.id), store.tallyJobs([job.id])]);
    const table = new ShardTable(states);
    return {
      life: null,
      seq: 0,
      summary: jobSummary(job, { ...(tallies.get(job.id) ?? emptyTally()), counts: table.counts() }),
      states: table.states,
    };
  }

  /** Asks the actor of an unfinished job, which has the latest state. The job may end before it replies. */
  async function askIfActive<T>(id: string, question: (job: JobRef) => Promise<T>): Promise<T | null> {
    const ref = await jobs.find(id, ASK);
    return ref === null ? null : question(ref).catch(() => null);
  }

  /** Waits until the records that have arrived are stored. Returns false for a job that has none. */
  async function storeRecords(id: string, tenant: string | null): Promise<boolean> {
    const job = await requireJob(store, id, tenant);
    if (isWatched(job) && !isFinal(job.state)) await askIfActive(id, (actor) => actor.storeReports(undefined, ASK));
    return isWatched(job);
  }

  /** Asks the actor of a job to change it. @throws GridError CONFLICT if the job has ended */
  async function command<T>(id: string, tenant: string | null, action: string, send: (job: JobRef) => Promise<T>): Promise<T> {
    const { state } = await requireJob(store, id, tenant);
    // The first notification may have been lost. Repeating it saves the wait for the coordinator's next poll.
    if (!isFinal(state)) jobs.created(id);
    const ref = await jobs.find(id, ASK);
    try {
      if (ref !== null) return await send(ref);
    } catch (error) {
      // The actor of a job that has just ended may stop between the two asks.
      if (!(error instanceof ActorClosed) || !isFinal((await requireJob(store, id, tenant)).state)) throw error;
    }
    const now = await requireJob(store, id, tenant);
    throw new GridError('CONFLICT', `the job is ${now.state}: it cannot ${action} any more`);
  }

  return {
    ...createOpenJobService(services, jobs, clock),
    ...createSubmissionService(services, jobs, clock),
    ...createResultService(services, clock),
    ...createDeletionService(store, feed, clock),
    files: async (id, tenant) => readJobFiles(objects, (await requireJob(store, id, tenant)).spec),
    async describe(id, tenant) {
      const job = await requireJob(store, id, tenant);
      const description = await describeJob(objects, withChangedTimeLimit(job), (to) => shardReports.of(job, { from: 0, to }));
      return { ...description, ...(job.notify && { notify: shownTargets(job.notify) }) };
    },
    async spec(id, by) {
      const job = await requireJob(store, id, by.role === 'admin' ? null : by.tenant);
      checkRepeatable(job);
      await shareObjects(store, job, by, clock.wall());
      return asSubmitted({ ...(await specForRerun(store, job)), tenant: job.tenant });
    },
    control: (id, action, tenant) => command(id, tenant, action, (job) => job.control(action, ASK)),
    suspend: (id, tenant) => command(id, tenant, 'pause', (job) => job.suspend(undefined, ASK)),
    async setPriority(id, priority, tenant) {
      const summary = await command(id, tenant, 'change its priority', (job) => job.setPriority(priority, ASK));
      const build = summary.environment?.build;
      if (build !== undefined)
        await askIfActive(
          build,
          async (job) => ((await job.summary(undefined, ASK)).priority ?? 0) < priority && job.setPriority(priority, ASK),
        );
      return summary;
    },
    async setTimeLimit(id, seconds, tenant) {
      await checkTimeLimit(store, await requireJob(store, id, tenant), seconds, clock.wall());
      return command(id, tenant, 'change its time limit', (job) => job.setTimeLimit(seconds, ASK));
    },
    async restartShard(id, index, tenant) {
      if ((await command(id, tenant, 'restart a shard', (job) => job.restartShard(index, ASK))) > 0) return;
      const { state } = await readShard(services, await requireJob(store, id, tenant), index);
      const fix = state === 'failed' ? `when the job has ended, \`corpgrid retry ${id} --failed\` runs it again` : 'choose a running shard';
      throw new GridError('CONFLICT', `shard ${index} is not running, so it cannot be restarted`, { fix });
    },
    async summary(id, tenant) {
      await checkJobVisible(store, id, tenant);
      const summary = await askIfActive(id, (job) => job.summary(undefined, ASK));
      return withRepair(
        store,
        summary ?? jobSummary(await requireJob(store, id, tenant), (await store.tallyJobs([id])).get(id) ?? emptyTally()),
      );
    },
    async snapshot(id, tenant) {
      await checkJobVisible(store, id, tenant);
      const active = await askIfActive(id, (ref) => ref.snapshot(undefined, ASK));
      const snapshot = active ?? (await storedSnapshot(await requireJob(store, id, tenant)));
      return { ...snapshot, summary: await withRepair(store, snapshot.summary) };
    },
    shard: async (id, index, tenant) => readShard(services, await requireJob(store, id, tenant), index),
    shardReports: async (id, range, tenant, withSaved) => shardReports.of(await requireJob(store, id, tenant), range, withSaved),
    storeReports: async (id) => void (await askIfActive(id, (job) => job.storeReports(undefined, ASK))),
    async handOver(order) {
      const { openJobs, ...counts } = await store.handOver(order);
      for (const id of openJobs) await askIfActive(id, (job) => job.handedOver(undefined, ASK));
      return counts;
    },
    async markEntered(id, mark) {
      await store.markEntered(id, mark);
      await askIfActive(id, (job) => job.entered(mark, ASK));
    },
    logs: async (id, request, tenant) => readLogs(services, await requireJob(store, id, tenant), request),
    watchRecord: async (id, tenant) => ((await storeRecords(id, tenant)) ? store.watchRecord(id, RECORD_BOUNDS) : NO_RECORD),
    shardRecords: async (id, from, tenant) =>
      (await storeRecords(id, tenant)) ? store.shardRecords(id, { from, to: from + RECORD_PAGE_SHARDS }) : [],
    async history(id, query, tenant) {
      await requireJob(store, id, tenant);
      const rows = await store.historyOf(id, query);
      const devices = await store.listDevices(rows.map(({ device }) => device));
      const names = new Map(devices.map((d) => [d.id, d.name]));
      return rows.map(({ at, index, device, fence: _fence, ...event }) => {
        return { at, shard: index, device, deviceName: names.get(device) ?? device, ...event };
      });
    },
    why: async (id, index, tenant) => explainJob({ store, placement, clock }, await requireJob(store, id, tenant), index),
    async list(tenant, limit, only) {
      return (await store.listJobs({ tenant, limit, ...only }, clock.wall())).map(listedSummary);
    },
  };
}
