import { quoteNote } from '#contract/jobs/failure-words.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { currentVersion, type VersionRow } from '#store/deployments.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import type { DeploymentStatus } from './deployment.protocol.ts';
import { WorkerLane } from './lane.ts';
import type { ActiveEntity } from './mailboxes.ts';
import { BYTES_PER_JOB, type ClosedJob, deleteAllJobs, SHARDS_PER_JOB, tidyJobs } from './tidy-jobs.ts';
import type { Turns } from './turns.ts';
import { withOutcome } from './versions.ts';
import type { ShardResult } from './worker-job.ts';

const DEFAULT_WORKERS = 4;
/** An entity that has waited this long for its worker may move to another, or have one started. */
const WORKER_WAIT_MS = 500;
/** A machine reports its own start time, so it must not delay further workers for ever. */
const MAX_START_MS = 30_000;
/** The most closed jobs that are tracked, which is more than the store keeps. Jobs that were never submitted would otherwise pile up. */
const REMEMBERED_JOBS = 200;
const START_BACKOFF = { minMs: 250, maxMs: 30_000 };
/** A new version is given up after this many failures of machines in a row. */
const MAX_LOAD_FAILURES = 8;
/** A retired lane whose shard no machine takes is given up after the limit of a turn and this time. */
const RETIRED_GRACE_MS = 5_000;

const failedTrial = (why: string): string => `it failed its trial (--skip-trial deploys it anyway): ${why}`;

/** Starts and closes the lanes of a deployment, each of which is one worker, and gives them the entities that are ready. */
export class Lanes {
  readonly #parts: DeploymentParts;
  readonly #turns: Turns;
  readonly #lanes = new Set<WorkerLane>();
  readonly #closed = new Map<string, ClosedJob>();
  #results: (readonly [WorkerLane, ShardResult])[] = [];
  #failure: { readonly reason: string; readonly count: number; readonly until: number } | null = null;
  /** How long the last worker took to start. */
  #startMs = 0;
  /** The sum of the waits beyond `WORKER_WAIT_MS` since a worker was last idle or started, and when it was last updated. */
  #delay = { ms: 0, at: 0 };
  /** The version that has passed its trial on stored states, and now needs a fresh worker. */
  #passedTrialId: string | null = null;
  #cleanup: Promise<unknown> = Promise.resolve();

  constructor(parts: DeploymentParts, turns: Turns) {
    this.#parts = parts;
    this.#turns = turns;
    parts.context.onStop(() => {
      for (const { job } of this.#lanes) void job.close();
    });
    this.#cleanUpJobs(Promise.resolve());
  }

  get status(): Omit<DeploymentStatus, 'queued'> {
    const now = this.#parts.context.clock.now();
    const workers = Array.from(this.#lanes, ({ job, version, device, phase, since }) => {
      return { job: job.id, version: version.version, device, waits: phase !== 'free' && now - since > WORKER_WAIT_MS };
    });
    return { workers, problem: this.#failure?.reason ?? this.#turns.obstacle };
  }

  /** Applies the results of shards that have arrived. */
  async settle(): Promise<void> {
    for (const [lane, result] of this.#results.splice(0)) {
      if (!this.#lanes.has(lane)) continue;
      if (result.type !== 'ended') this.#parts.changes.addUsage(result.seconds);
      if (result.type === 'ended') this.#notStarted(lane, result.reason, result.isFinal);
      else if (lane.phase === 'starting') this.#started(lane, result);
      else await this.#answered(lane, result);
    }
  }

  /** Call it after a commit, because the states that it reads must include all reported turns. */
  async dispatch(): Promise<void> {
    const { changes, context } = this.#parts;
    const { shardsPerJob = SHARDS_PER_JOB, bytesPerJob = BYTES_PER_JOB } = this.#parts.args;
    const current = currentVersion(changes.row);
    const loading = changes.row.versions?.find(({ state }) => state === 'loading');
    for (const lane of this.#lanes) {
      const isUsedUp = lane.job.shards >= shardsPerJob || lane.job.bytes >= bytesPerJob;
      lane.isRetired ||= isUsedUp || ![current?.id, loading?.id].includes(lane.version.id);
      const batch = lane.phase === 'free' ? await lane.compose(this.#candidates(lane), (entity) => this.forget(entity.name, lane)) : null;
      if (batch !== null) this.#collectResult(lane, lane.job.run(batch));
      else if (this.#shouldClose(lane)) this.#close(lane);
    }
    if (context.clock.now() < (this.#failure?.until ?? 0)) return;
    if (loading !== undefined && this.#activeLanesOf(loading).length === 0) this.#open(loading);
    if (current !== undefined && this.#needsAnotherLane(current)) this.#open(current);
  }

  /** Forgets that any worker but that of `kept` has the entity in its memory. */
  forget(name: string, kept?: WorkerLane): void {
    for (const lane of this.#lanes) if (lane !== kept) lane.warm.delete(name);
  }

  /** Drops the turns that a worker has of the entity. */
  abandon(entity: ActiveEntity): void {
    for (const lane of this.#lanes) lane.abandon(entity);
  }

  /** A new version does not wait for the backoff of an earlier one. */
  forgetFailure(): void {
    this.#failure = null;
  }

  /** Resolves when no job of the deployment is left. @throws if that could not be done now */
  async removeAll(): Promise<void> {
    const lanes = [...this.#lanes];
    this.#lanes.clear();
    await Promise.all([this.#cleanup, ...lanes.map(({ job }) => job.close())]);
    while ((await deleteAllJobs(this.#parts)) > 0) await new Promise<void>((resolve) => this.#parts.context.after(100, resolve));
  }

  #activeLanesOf(version: VersionRow): WorkerLane[] {
    return [...this.#lanes].filter((lane) => lane.version.id === version.id && !lane.isRetired);
  }

  *#candidates(lane: WorkerLane): Generator<ActiveEntity> {
    if (lane.isRetired) return;
    const now = this.#parts.context.clock.now();
    const others = this.#activeLanesOf(lane.version).filter((other) => other !== lane);
    for (const entity of this.#parts.mailboxes.ready) {
      const waitedMs = now - this.#turns.startsAt(entity);
      const warmLane = others.find(({ warm }) => warm.has(entity.name));
      if (waitedMs >= 0 && (warmLane === undefined || (warmLane.phase !== 'free' && waitedMs >= WORKER_WAIT_MS))) yield entity;
    }
  }

  #needsAnotherLane(version: VersionRow): boolean {
    const { context, mailboxes } = this.#parts;
    const lanes = this.#activeLanesOf(version);
    const now = context.clock.now();
    const before = this.#delay;
    this.#delay = { ms: 0, at: now };
    if (lanes.length === 0) return mailboxes.ready.size > 0;
    if (lanes.length >= (version.spec.maxParallel ?? DEFAULT_WORKERS) || lanes.some(({ phase }) => phase !== 'busy')) return false;
    this.#delay.ms = before.ms;
    for (const entity of mailboxes.ready)
      this.#delay.ms += Math.max(0, now - Math.max(before.at, this.#turns.startsAt(entity) + WORKER_WAIT_MS));
    // A start slows down a busy machine further, so it must cost less than the waits have.
    return this.#delay.ms > Math.max(0, this.#startMs - WORKER_WAIT_MS);
  }

  #shouldClose({ phase, isRetired, open, since, version: { spec } }: WorkerLane): boolean {
    const ms = this.#parts.context.clock.now() - since;
    if (phase === 'free') return open.size === 0 && (isRetired || ms > Math.max(1, spec.worker?.idleSeconds ?? 0) * 1_000);
    return isRetired && (phase === 'starting' || ms > spec.limits.timeoutSeconds * 1_000 + RETIRED_GRACE_MS);
  }

  #open(version: VersionRow): void {
    const lane = new WorkerLane(this.#parts, this.#turns, version);
    this.#lanes.add(lane);
    this.#collectResult(lane, lane.start(this.#isOnTrial(lane)));
  }

  /** Whether the lane's version still has to pass its trial. A rollback has no trial. */
  #isOnTrial(lane: WorkerLane): boolean {
    const { id, copyOf, skipTrial } = lane.version;
    return this.#isLoading(lane) && copyOf === undefined && skipTrial !== true && id !== this.#passedTrialId;
  }

  #collectResult(lane: WorkerLane, shard: Promise<ShardResult>): void {
    this.#parts.context.pipe(shard, (result) => {
      if (!result.ok) throw result.error;
      this.#results.push([lane, result.value]);
      this.#parts.wake();
    });
  }

  #isLoading({ version }: WorkerLane): boolean {
    return this.#parts.changes.row.versions?.find(({ id }) => id === version.id)?.state === 'loading';
  }

  #started(lane: WorkerLane, result: Exclude<ShardResult, { type: 'ended' }>): void {
    const { changes } = this.#parts;
    if (result.type === 'failed') {
      const { reason, failure } = result;
      const why = failure === undefined ? reason : failure.message + quoteNote(failure);
      return this.#notStarted(lane, this.#isOnTrial(lane) && failure?.worker === 'shard' ? failedTrial(why) : why, true);
    }
    const { kinds, trial } = result.report;
    if (trial?.failure !== undefined) return this.#notStarted(lane, failedTrial(trial.failure), true);
    if (trial !== undefined && this.#isOnTrial(lane)) {
      this.#passedTrialId = lane.version.id;
      return this.#close(lane);
    }
    if (kinds === undefined) return this.#notStarted(lane, 'its worker has reported no kinds of entities', true);
    if (this.#isLoading(lane)) changes.setVersions(withOutcome(changes.row.versions ?? [], { kinds }));
    lane.version = changes.row.versions?.find(({ id }) => id === lane.version.id) ?? lane.version;
    lane.started(result.report, result.device);
    this.#startMs = Math.min(result.seconds * 1_000, MAX_START_MS);
    this.#failure = null;
  }

  #notStarted(lane: WorkerLane, reason: string, isFinal: boolean): void {
    const { changes, context } = this.#parts;
    this.#close(lane);
    const count = (this.#failure?.count ?? 0) + 1;
    if ((isFinal || count >= MAX_LOAD_FAILURES) && this.#isLoading(lane)) {
      this.#failure = null;
      return changes.setVersions(withOutcome(changes.row.versions ?? [], { reason }));
    }
    this.#failure = { reason, count, until: context.clock.now() + backoffMs(count, START_BACKOFF) };
  }

  async #answered(lane: WorkerLane, result: Exclude<ShardResult, { type: 'ended' }>): Promise<void> {
    const defect = result.type === 'report' ? lane.defectOf(result.report) : null;
    if (result.type === 'report' && defect === null) {
      await lane.reported(result.report, result.device);
      // Lanes that take turns in one slot end each other's workers.
      lane.isRetired ||=
        lane.wasReplaced && this.#activeLanesOf(lane.version).some((other) => other !== lane && other.phase !== 'starting');
      return;
    }
    const reason = result.type === 'failed' ? result.reason : `the report of its worker is invalid: ${defect}`;
    lane.device = result.device;
    lane.lost(result.type === 'failed' && result.failure?.worker === 'start' ? null : reason);
    this.#collectResult(lane, lane.start());
  }

  #close(lane: WorkerLane): void {
    this.#lanes.delete(lane);
    lane.lost(null);
    this.#closed.set(lane.job.id, { bytes: lane.job.bytes, objects: lane.job.objects, at: this.#parts.context.clock.wall() });
    evictOldest(this.#closed, REMEMBERED_JOBS);
    this.#cleanUpJobs(lane.job.close());
    this.#parts.wake();
  }

  /** Also ends the jobs that earlier coordinators left. If that fails, the next call or the jobs' idle timeout ends them. */
  #cleanUpJobs(after: Promise<void>): void {
    const { services, id } = this.#parts.args;
    const isUsed = (job: string): boolean => [...this.#lanes].some((lane) => lane.job.id === job);
    this.#cleanup = Promise.all([this.#cleanup, after])
      .then(() => tidyJobs(this.#parts, isUsed, this.#closed))
      .catch((error: unknown) => services.log.warn({ deployment: id, error }, 'the old jobs of a deployment could not be ended'));
  }
}
