import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import { requireObjects } from '#actors/services/ownership/claim-objects.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { JobSnapshot, JobSummary } from '#contract/api/live.ts';
import { mapShardCount, needsOf, type JobSpec, type Submission } from '#contract/jobs/job-spec.ts';
import { takesShards } from '#contract/jobs/open-job.ts';
import { substitutionCheck } from '#contract/jobs/shard-command.ts';
import { objectsOfSpec } from '#contract/jobs/spec-objects.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import { MAX_INLINE_SHARDS, type ObjectRef } from '#contract/primitives.ts';
import { ActorClosed } from '#runtime/actor/errors.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { emptyTally } from '#store/job-tally.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { InheritedShard, JobRow } from '#store/rows.ts';

import { checkEnvironment } from '#actors/services/environments/check-environment.ts';
import { provideEnvironment } from '#actors/services/environments/provide-environment.ts';
import { checkModules } from './check-module.ts';
import { describeJob } from './views/describe-job.ts';
import { checkAccess } from './grant-access.ts';
import { readJobFiles } from './views/job-files.ts';
import { outputCount, specAgain } from './job-needs.ts';
import { checkPools, withPoolsOf } from './job-pools.ts';
import { jobSummary, listedSummary } from './views/job-view.ts';
import type { JobRef } from './job.protocol.ts';
import { isFinal, ShardTable } from './job.state.ts';
import type { JobService, JobRoutes, Submitter } from './jobs.protocol.ts';
import { createOpenJobService } from './open/open-job-service.ts';
import { provingVotes } from './evidence/proving-votes.ts';
import { readLogs } from './views/read-logs.ts';
import { outlineOf } from './explain/job-outline.ts';
import { readWhy, withMachineFault } from './explain/read-why.ts';
import { Receipts } from './evidence/receipts.ts';
import { asSubmitted, checkRepeatable, withChanges, withInheritance } from './retry-spec.ts';
import { isMadeFrom } from './same-spec.ts';
import { SealedLog } from './evidence/sealed-log.ts';
import { readShard } from './views/shard-detail.ts';
import { ShardReports } from './views/shard-reports.ts';
import { TableRows } from './attempts/table-rows.ts';

/** The timeout for a request to a job's actor. */
const ASK = { timeoutMs: 10_000 };

export interface JobServiceArgs {
  readonly services: Services;
  readonly jobs: JobRoutes;
  readonly placement: GridPlacement;
  readonly feed: FeedRef;
  readonly clock: Clock;
}

/** A spec may name another tenant when an administrator submits it. */
function tenantOf({ tenant }: JobSpec, by: Submitter): string {
  if (tenant === undefined || tenant === by.tenant) return by.tenant;
  if (by.role === 'admin') return tenant;
  throw new GridError('FORBIDDEN', `tenant: the key belongs to ${by.tenant}, not to ${tenant}`, {
    path: 'tenant',
    fix: 'omit tenant, or use an admin key',
  });
}

/** @throws GridError BAD_SPEC, OBJECT_MISSING */
async function checkShardValues(spec: JobSpec, objects: Services['objects']): Promise<void> {
  if ('table' in spec.shards) return new TableRows(objects, spec.shards.table).check(substitutionCheck(spec));
  const problem = 'grid' in spec.shards ? substitutionCheck(spec)(null) : null;
  if (problem !== null) throw new GridError('BAD_SPEC', `the grid is invalid: ${problem}`, { path: 'shards.grid' });
}

/** The JobService of one coordinator. */
export function createJobService({ services, jobs, placement, feed, clock }: JobServiceArgs): JobService {
  const { store, objects } = services;
  const log = new SealedLog(services);
  const receipts = new Receipts(services, log);
  const shardReports = new ShardReports(services);

  /** Checks that the job's dependencies exist and can still succeed, and takes the number of its inputs and its pools from them. */
  async function counted(spec: JobSpec, tenant: string): Promise<JobSpec> {
    const path = (id: string): string => {
      const field = (['from', 'needs'] as const).find((name) => spec[name]?.includes(id));
      return field === undefined ? 'shards.outputsOf' : `${field}[${spec[field]?.indexOf(id)}]`;
    };
    let { shards } = spec;
    const sources: JobSpec[] = [];
    for (const id of needsOf(spec)) {
      const job = await store.findJob(id);
      const fix = `\`corpgrid jobs\` lists them; a job that was deleted, or that belongs to another tenant than ${tenant}, cannot be used`;
      if (job === null || job.tenant !== tenant) throw new GridError('NOT_FOUND', `${path(id)}: no job ${id}`, { path: path(id), fix });
      if (job.state === 'failed' || job.state === 'cancelled') {
        const again = `\`corpgrid jobs ${id}\` says why; retry it or submit it again, and use the new id`;
        throw new GridError('CONFLICT', `${path(id)}: job ${id} is ${job.state}: it will never be done`, { path: path(id), fix: again });
      }
      if (spec.from?.includes(id) === true) sources.push(job.spec);
      if (!('outputsOf' in spec.shards) || spec.shards.outputsOf !== id) continue;
      sources.push(job.spec);
      const count = outputCount(job.spec);
      if (count === 0) {
        const fix = takesShards(job.spec) ? 'submit this job after that one was closed, or use `from`' : 'name another job';
        throw new GridError('CONFLICT', `shards.outputsOf: job ${id} is an open job without a fixed number of outputs`, {
          path: path(id),
          fix,
        });
      }
      if (count > MAX_INLINE_SHARDS || (spec.shards.count ?? count) !== count) {
        const limitText = count > MAX_INLINE_SHARDS ? `; the limit is ${MAX_INLINE_SHARDS}` : '';
        throw new GridError('BAD_SPEC', `shards.outputsOf: job ${id} has ${count} outputs${limitText}`, {
          path: 'shards.outputsOf',
          fix: count > MAX_INLINE_SHARDS ? 'give that job a merge step, or fewer shards' : 'omit shards.count',
        });
      }
      shards = { outputsOf: id, count };
    }
    return withPoolsOf(sources, shards === spec.shards ? spec : { ...spec, shards });
  }

  async function rowOf(id: string, tenant: string | null): Promise<JobRow> {
    const job = await store.findJob(id);
    // Another tenant's job looks like a missing one, so that ids cannot be probed.
    if (job === null || (tenant !== null && job.tenant !== tenant)) {
      throw new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' });
    }
    return job;
  }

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

  /** Asks the actor of an open job, which has the latest state. The job may end before it replies. */
  async function live<T>(id: string, question: (job: JobRef) => Promise<T>): Promise<T | null> {
    const ref = await jobs.find(id, ASK);
    return ref === null ? null : question(ref).catch(() => null);
  }

  /** The summary of a job that has no actor. */
  function storedSummary(job: JobRow, tallies: Awaited<ReturnType<typeof store.tallyJobs>>): JobSummary {
    return jobSummary(job, tallies.get(job.id) ?? emptyTally());
  }

  async function outputsOf(id: string, tenant: string | null): Promise<{ index: number; ref: ObjectRef }[]> {
    await rowOf(id, tenant);
    const shards = await store.shardsOf(id);
    return shards.flatMap((s) => (s.output === null ? [] : [{ index: s.index, ref: s.output }])).sort((a, b) => a.index - b.index);
  }

  async function whyOf(job: JobRow, index: number | null): Promise<WhyPending> {
    const [devices, tallies] = await Promise.all([store.listDevices(), store.tallyJobs([job.id])]);
    const { counts } = tallies.get(job.id) ?? emptyTally();
    const { why } = await readWhy({ store, placement, clock }, { job: outlineOf(job), index, counts, devices });
    return withMachineFault(store, why);
  }

  async function submit(submission: Submission, by: Submitter, inherited?: readonly InheritedShard[]): Promise<JobSummary> {
    const { id } = submission;
    const tenant = tenantOf(submission.spec, by);
    await checkAccess(services, tenant, submission.spec);
    const sent = await counted(submission.spec, tenant);
    await requireObjects(services, { tenant, uploader: by.tenant }, objectsOfSpec(sent), clock.wall());
    const spec = await checkModules(sent, objects);
    await checkShardValues(spec, objects);
    await checkEnvironment(spec.builtEnvironment, objects);
    const epoch = services.epochs.get(partitionOf(id));
    if (epoch === undefined) throw new GridError('UNREACHABLE', 'no coordinator owns the work yet', { fix: 'try again in a few seconds' });
    const submittedKey = spec.network?.grid === true ? by.keyId : undefined;
    const { created, job } = await store.createJob(
      { id, tenant, submittedBy: by.name, submittedKey, spec, at: clock.wall(), ...(inherited && { inherited }) },
      epoch,
    );
    if (job.tenant !== tenant) throw new GridError('CONFLICT', 'this job id is taken', { path: 'id', fix: 'use a fresh random UUID' });
    if (!created && !isMadeFrom(job.spec, spec)) {
      throw new GridError('CONFLICT', `id: job ${id} already exists with a different spec`, { path: 'id', fix: 'use a fresh random UUID' });
    }
    if (!isFinal(job.state)) jobs.created(id);
    const provisional = inherited?.length ?? 0;
    const counts = { ...emptyTally().counts, pending: mapShardCount(spec) - provisional, provisional, blocked: spec.merge ? 1 : 0 };
    return jobSummary(job, { counts, votes: 0 });
  }

  return {
    ...createOpenJobService(services, jobs, clock),
    async submit(submission, by) {
      // Not for a retry, which keeps its pools even if some have been closed to it since.
      await checkPools(store, tenantOf(submission.spec, by), submission.spec.constraints?.pools);
      return submit(submission, by);
    },
    async retry(job, id, by, failedOnly = false, changes = {}) {
      const row = await rowOf(job, by.role === 'admin' ? null : by.tenant);
      const { state, tenant } = row;
      checkRepeatable(row);
      if (state !== 'failed' && state !== 'cancelled') {
        throw new GridError('CONFLICT', `job ${job} is ${state}: only failed or cancelled jobs can be retried`, {
          fix: isFinal(state) ? 'submit its file again for another run' : 'wait until it has finished, or cancel it',
        });
      }
      const changed = withChanges({ ...(await specAgain(store, row)), tenant }, changes);
      // The comparison of rows reads the new table, which the tenant must own.
      if (changes.table !== undefined)
        await requireObjects(services, { tenant, uploader: by.tenant }, objectsOfSpec(changed), clock.wall());
      const { spec, inherited } = failedOnly ? await withInheritance(services, row, changed) : { spec: changed };
      return submit({ id, spec }, by, inherited);
    },
    async environment(wanted, id, by) {
      await checkPools(store, by.tenant, wanted.pools);
      // The id of a new build is a hash of `id` and of this number, which only has to differ between claims.
      let claims = 0;
      const resolver = { services, at: clock.wall(), random: () => (claims += 1), created: (build: string) => void jobs.created(build) };
      return provideEnvironment(resolver, { id, tenant: by.tenant, submittedBy: by.name }, wanted);
    },
    files: async (id, tenant) => readJobFiles(objects, (await rowOf(id, tenant)).spec),
    async describe(id, tenant) {
      const job = await rowOf(id, tenant);
      return describeJob(objects, job.spec, (to) => shardReports.of(job, { from: 0, to }));
    },
    async spec(id, tenant) {
      const job = await rowOf(id, tenant);
      checkRepeatable(job);
      return asSubmitted({ ...(await specAgain(store, job)), tenant: job.tenant });
    },
    async control(id, action, tenant) {
      const { state } = await rowOf(id, tenant);
      // The first notification may have been lost. Repeating it saves the wait for the coordinator's next poll.
      if (!isFinal(state)) jobs.created(id);
      const ref = await jobs.find(id, ASK);
      const summary = await ref?.control(action, ASK).catch(async (error: unknown) => {
        // The actor of a job that has just ended may stop between the two asks.
        if (!(error instanceof ActorClosed) || !isFinal((await rowOf(id, tenant)).state)) throw error;
        return undefined;
      });
      if (summary !== undefined) return summary;
      const now = await rowOf(id, tenant);
      throw new GridError('CONFLICT', `the job is ${now.state}: it cannot ${action} any more`);
    },
    async remove(id, tenant) {
      const { state } = await rowOf(id, tenant);
      if (!isFinal(state)) {
        throw new GridError('CONFLICT', `job ${id} is ${state}: only finished jobs can be deleted`, { fix: 'cancel it first' });
      }
      const [gone] = await store.deleteJobs({ ids: [id] }, clock.wall());
      if (gone !== undefined) return void feed.gone([id]);
      const by = await store.neededBy(id);
      if (by !== null && (await store.findJob(by))?.spec.retryOf === id) {
        throw new GridError('CONFLICT', `job ${by} inherited results from job ${id}, and its receipts need them`, {
          fix: `delete job ${by} first`,
        });
      }
      if (by !== null) {
        throw new GridError('CONFLICT', `job ${id} is needed by job ${by}, which is open`, {
          fix: 'wait until that job has finished, or cancel it',
        });
      }
      throw new GridError('CONFLICT', `another operation on job ${id} is in progress`, { fix: 'try again' });
    },
    async summary(id, tenant) {
      await rowOf(id, tenant);
      const summary = await live(id, (job) => job.summary(undefined, ASK));
      if (summary !== null) return summary;
      return storedSummary(await rowOf(id, tenant), await store.tallyJobs([id]));
    },
    async snapshot(id, tenant) {
      const job = await rowOf(id, tenant);
      const snapshot = await live(id, (ref) => ref.snapshot(undefined, ASK));
      return snapshot ?? storedSnapshot((await store.findJob(id)) ?? job);
    },
    shard: async (id, index, tenant) => readShard(services, await rowOf(id, tenant), index),
    shardReports: async (id, range, tenant) => shardReports.of(await rowOf(id, tenant), range),
    storeReports: async (id) => void (await live(id, (job) => job.storeReports(undefined, ASK))),
    logs: async (id, request, tenant) => readLogs(services, await rowOf(id, tenant), request),
    async history(id, query, tenant) {
      await rowOf(id, tenant);
      const [rows, devices] = await Promise.all([store.historyOf(id, query), store.listDevices()]);
      const names = new Map(devices.map((d) => [d.id, d.name]));
      return rows.map(({ at, index, device, event, reason }) => {
        return { at, shard: index, device, deviceName: names.get(device) ?? device, event, reason };
      });
    },
    async why(id, index, tenant) {
      const job = await rowOf(id, tenant);
      const why = await whyOf(job, index);
      const awaited = job.state === 'queued' && job.spec.builtEnvironment === undefined ? job.spec.environmentBuild : undefined;
      const build = awaited === undefined ? null : await store.findJob(awaited.job);
      const ofBuild = build?.state === 'running' || build?.state === 'paused' ? await whyOf(build, null) : null;
      return ofBuild === null || ofBuild.pending === 0 ? why : { ...why, text: `${why.text}: ${ofBuild.text}` };
    },
    outputs: outputsOf,
    async output(id, index, tenant) {
      const job = await rowOf(id, tenant);
      const [shard] = await store.shardsOf(id, index);
      if (shard === undefined || shard.output === null)
        throw new GridError('NOT_FOUND', `shard ${index} of job ${id} has no accepted output yet`);
      const ref = shard.output;
      const votes = await provingVotes(store, job, index);
      const inline = votes.find((v) => v.bytes !== null && v.refusal === null && v.output.sha256 === ref.sha256);
      return { ref, bytes: inline?.bytes ?? null };
    },
    async receipts(id, index, tenant) {
      const job = await rowOf(id, tenant);
      const manifest = await store.findManifest(id);
      if (manifest === null && job.state === 'done') throw new GridError('NOT_FOUND', `job ${id} has no shards, and so no receipts`);
      if (manifest === null) throw new GridError('NOT_FOUND', `job ${id} is ${job.state}: receipts exist once it is done`);
      return receipts.of(job, manifest, index);
    },
    async list(tenant, limit, only) {
      return (await store.listJobs({ tenant, limit, ...only }, clock.wall())).map(listedSummary);
    },
    logHead: () => log.head(clock.wall()),
    logGrowth: (from) => log.growth(from, clock.wall()),
    reload() {
      log.reload();
      receipts.reload();
    },
  };
}
