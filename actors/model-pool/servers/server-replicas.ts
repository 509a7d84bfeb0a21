import { isDeepStrictEqual } from 'node:util';

import { ASK } from '#actors/ask-deadlines.ts';
import type { UpstreamReport } from '#contract/agent/upstream-report.ts';
import {
  HELD_BY_CALLERS,
  type ReplicaPurpose,
  type ServerFailure,
  type ServerJob,
  type ServerReport,
  type ServerTraits,
  serverStateOf,
} from '#contract/inference/model-server.ts';
import { minReplicasOf } from '#contract/inference/model-settings.ts';
import { serverJobId } from '#contract/jobs/private-job.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { GridError, messageOf, statusOf } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { Log } from '#runtime/observe/log.ts';
import { commandLineOf } from '#store/job-list.ts';
import type { ModelServerRow } from '#store/stored-models.ts';

import type { ModelsRef, RequestScope } from '../model-pool.protocol.ts';
import { IDLE_MS, type Replicas, type ReplicasArgs } from '../replicas.ts';
import type { ReplicaEntry } from '../replica-entry.ts';
import { claimantOf, type QueuedRequest, type RequestQueues } from '../request-queues.ts';
import type { JobWait, OpenJob, ServerJobs } from './server-jobs.ts';

/** The pause after a failed start doubles each time. So does that after a crash, but it holds back no request. */
const RETRY = { minMs: 60_000, maxMs: 3_600_000 };
/** A server that has been ready for this long has its earlier failures forgotten. */
const STABLE_MS = 600_000;
/** The time in which a job is placed, the failure of a crashed one is stored, or requests move to another coordinator's replica. */
const SETTLE_MS = 3_000;
/** A request gets the reason before its own timeout ends. */
const REQUEST_WAIT_MS = 290_000;
/** A job without a machine stays for `kept`, so that one can be woken or started for it. Requests wait only for `awaited`. */
const NO_MACHINE_MS = { awaited: 15_000, kept: 300_000 };
/** A job's request waits only this long for room that the job itself holds. Running work would have made room by then. */
const CALLER_WAIT_MS = 30_000;
/** Coordinators that start a replica within one such period choose the same job id. */
const ID_PERIOD_MS = 10_000;

type Wish = Omit<ReplicaPurpose, 'limits' | 'avoided'>;

interface ServerReplicasArgs extends Omit<ReplicasArgs, 'services'> {
  readonly server: ModelServerRow;
  readonly jobs: () => ServerJobs;
  readonly replicas: Replicas;
  readonly queues: RequestQueues;
  readonly allModels: () => ModelsRef;
  readonly log: Log;
}

const pauseMs = (pauses: number): number => (pauses === 0 ? 0 : backoffMs(pauses, RETRY));

/** A purpose is compared with its stored form, which has no undefined fields. */
const asStored = <T extends object>(value: T): T => JSON.parse(JSON.stringify(value)) as T;

/**
 * Starts and stops the jobs of one model server for its pool. Placement chooses their machines. Times are from the wall clock, in ms.
 *
 *   waiting ──a machine takes the job──▶ starting ──its agent offers the model──▶ ready ──unloaded or withdrawn──▶ ending
 *   waiting ──no request is left──▶ ending ──cancelled──▶ (gone)
 *   any state ──the job fails──▶ (gone). After a failed start, the other machines are tried, and then none until `retryAt`
 *
 * A ready job is a replica like any other, in the pool of its device's coordinator.
 */
export class ServerReplicas {
  readonly #args: ServerReplicasArgs;
  /** The unfinished jobs, as last read. */
  #open: (OpenJob & Partial<JobWait>)[] = [];
  /** By job: when it was first seen to be ready, and when it is to be cancelled. */
  readonly #readyAt = new Map<string, number>();
  readonly #endsAt = new Map<string, number>();
  #readyElsewhere: readonly string[] = [];
  #wish: Wish | undefined;
  #lastEnded = '';
  #failure: ServerFailure | undefined;
  #failures = 0;
  /** The machines on which a start has failed. It is emptied when no other one can run the server, and at `#avoidsUntil`. */
  readonly #avoided = new Set<string>();
  #avoidsUntil = 0;
  /** Jobs from before this time may avoid machines that are to be tried again. */
  #retriesAllAt = -Infinity;
  /** After crashes, no replica starts before this time unless a request or an admin wants it. */
  #keepsLoadedAt = 0;
  #crashes = 0;
  /** False until the failures from before the pool's start have been read, or no longer count. */
  #knowsFailures = false;
  #wasReady: boolean;
  #ticks = 0;
  #isStale = true;
  #isBusy = false;
  #isClosed = false;

  constructor(args: ServerReplicasArgs) {
    this.#args = args;
    const traits: ServerTraits | undefined = args.server.traits;
    this.#wasReady = traits !== undefined && traits.isInherited !== true;
  }

  /** Whether the pool may stop without leaving a job behind. */
  get isSettled(): boolean {
    return !this.#isBusy && !this.#isStale && this.#endsAt.size === 0;
  }

  get report(): ServerReport {
    const { spec, order } = this.#args.server;
    const jobs = [
      ...this.#readyHere.map((id): ServerJob => ({ id, state: 'ready' })),
      ...this.#coming.map(({ id, phase, reason = 'it has just been submitted' }): ServerJob =>
        phase === 'running'
          ? { id, state: 'starting', reason: `it does not answer on port ${order.port} yet` }
          : { id, state: 'waiting', reason },
      ),
    ];
    const state = jobs.length === 0 && this.#wish !== undefined ? 'waiting' : serverStateOf(jobs, this.#failure);
    const details = { command: commandLineOf(spec), port: order.port, jobs, failure: this.#failure };
    return { state, isNew: !this.#wasReady || undefined, ...details };
  }

  offered(session: Pick<ReplicaEntry, 'device' | 'ref' | 'capacity'>, { job, startMs }: NonNullable<UpstreamReport['replica']>): void {
    const { replicas } = this.#args;
    const known = replicas.wholeAt(session.device);
    if (this.#endsAt.has(job)) return;
    if (known?.ref === session.ref && known.server !== undefined) return known.server.job === job ? undefined : this.#end(job);
    const entry = known?.ref === session.ref ? known : replicas.enter(session);
    const { idleSeconds = IDLE_MS / 1_000 } = this.#args.server;
    entry.server = { job, sequences: session.capacity, idleMs: idleSeconds * 1_000, stop: () => this.withdrawn(entry.device, 0) };
    this.#becameReady(job);
    this.#isStale = true;
    replicas.load(entry);
    entry.loadingAt -= startMs;
    if (entry.state !== 'loading' || entry.draining || this.#isClosed) entry.server.stop();
  }

  /** An admin's setting replaces the number of requests that the server takes. */
  limitSequences(): void {
    const { replicas, hosts } = this.#args;
    for (const entry of replicas.all) entry.sequences = entry.capacity = hosts.settings.sequences ?? entry.server?.sequences ?? 1;
  }

  /** @param afterMs the time until the job is cancelled, in which a crash makes it fail instead */
  withdrawn(device: string, afterMs = SETTLE_MS): void {
    const entry = this.#args.replicas.forget(device);
    if (entry?.server !== undefined) this.#end(entry.server.job, afterMs);
  }

  /** Starts a replica for a request that none may serve, unless one is on its way. Returns whether the request should wait. */
  startFor(request: QueuedRequest): boolean {
    const { context } = this.#args;
    // Such a request wants only the replicas that exist.
    if (request.scope.limits?.devices !== undefined) return false;
    // A request that has failed on a replica asks again without excluding it.
    if (request.exclude.length > 0 || this.#isClosed || context.clock.now() - request.since >= REQUEST_WAIT_MS) return false;
    const wish = { claimant: claimantOf(request), scope: request.scope };
    const job = this.#jobFor(wish);
    if (job?.hasNoMachine === true) return request.isProbe !== true && this.#now - job.submittedAt < NO_MACHINE_MS.awaited;
    if (job?.callers?.includes(request.job ?? '') === true) return context.clock.now() - request.since < CALLER_WAIT_MS;
    if (job === undefined) this.start(wish);
    return job !== undefined || !this.#isPaused;
  }

  /** Submits one more job, unless one is on its way or the last has failed recently. */
  start(wish: Wish): void {
    if (this.#wish !== undefined && wish.claimant !== 'job') return;
    if (this.#isPaused || this.#isClosed || this.#jobFor(wish) !== undefined) return;
    this.#wish = wish;
    this.#review();
  }

  /** An admin's load, which also ends the pause after a failure. */
  load(device: string | undefined): void {
    if (device !== undefined && this.#args.replicas.wholeAt(device) !== undefined) return;
    this.forgetFailures();
    this.start({ claimant: 'job', ...(device !== undefined && { device }) });
  }

  forgetFailures(): void {
    this.#failure = undefined;
    this.#failures = 0;
    this.#keepsLoadedAt = 0;
    this.#retryAllMachines();
    this.#knowsFailures = true;
  }

  /** Cancels the jobs that are not ready. */
  cancelStarts(): void {
    this.#wish = undefined;
    for (const { id } of this.#coming) this.#end(id);
  }

  close(): void {
    this.#isClosed = true;
    this.#isStale = true;
    this.cancelStarts();
  }

  /** Call it every second. It reads the store only while a job is not a ready replica of this pool. */
  tick(): void {
    this.#args.replicas.releaseIdle();
    if (this.#avoided.size > 0 && this.#now >= this.#avoidsUntil) this.#retryAllMachines();
    const ready = this.#readyHere;
    // Another coordinator may start a failed server successfully.
    this.#isStale ||= this.#failure !== undefined && ++this.#ticks % 10 === 0;
    if (this.#isBelowMinimum && this.#now >= this.#keepsLoadedAt) this.start({ claimant: 'batch' });
    if (this.#isStale || this.#wish !== undefined || this.#endsAt.size > 0 || this.#open.some(({ id }) => !ready.includes(id)))
      this.#review();
  }

  /** The error for a request that gets no replica. It quotes nothing of the job, which only admins may read. */
  whyNot(scope: RequestScope): GridError {
    const { hosts } = this.#args;
    const job = this.#jobFor({ claimant: 'batch', scope });
    const refusal = `model ${hosts.model.name} cannot be served now`;
    if (job?.callers !== undefined)
      return new GridError('UNREACHABLE', `${refusal}: ${HELD_BY_CALLERS.cause}`, { fix: HELD_BY_CALLERS.fix });
    const hasFailed = job === undefined && this.#isPaused;
    const machine = ['no connected machine', hosts.insideText(scope) ?? [], `can ${job?.phase === 'queued' ? 'build' : 'run'} its server`]
      .flat()
      .join(' ');
    const phases = {
      queued: 'its server is being prepared',
      waiting: `its server waits for ${job?.isOverQuota === true ? 'a quota of its tenant, or for a counted resource' : 'a machine'}`,
      running: 'its server is still starting',
    };
    const why = job?.hasNoMachine === true ? machine : job ? phases[job.phase] : `its server has ${hasFailed ? 'failed' : 'stopped'}`;
    const seconds = Math.ceil(((this.#failure?.retryAt ?? 0) - this.#now) / 1_000);
    const fix = hasFailed
      ? `try again in ${seconds} s; \`corpgrid models\` shows an admin the end of its log`
      : 'try again; `corpgrid models` shows an admin what it waits for';
    return new GridError(hasFailed ? 'MODEL_FAILED' : 'UNREACHABLE', `${refusal}: ${why}`, {
      fix,
      ...(hasFailed && { retryAfterMs: seconds * 1_000 }),
    });
  }

  get #now(): number {
    return this.#args.context.clock.wall();
  }

  get #isPaused(): boolean {
    return this.#avoided.size === 0 && this.#now < (this.#failure?.retryAt ?? 0);
  }

  get #readyHere(): string[] {
    return this.#args.replicas.all.flatMap(({ server }) => server?.job ?? []);
  }

  get #isBelowMinimum(): boolean {
    return this.#readyHere.length + this.#readyElsewhere.length < minReplicasOf(this.#args.hosts.settings);
  }

  get #coming(): (OpenJob & Partial<JobWait>)[] {
    const ready = [...this.#readyHere, ...this.#readyElsewhere];
    return this.#open.filter(({ id }) => !ready.includes(id) && !this.#endsAt.has(id));
  }

  get #limits(): ReplicaPurpose['limits'] {
    const { trustedOnly, sites, pools } = this.#args.hosts.settings;
    return asStored({ trustedOnly, sites, pools });
  }

  /** The job to wait for in place of a new one. A job that finds no room does not hold up other tenants or more urgent work. */
  #jobFor({ claimant, scope, device }: Wish): (OpenJob & Partial<JobWait>) | undefined {
    const isAlike = (other: Wish): boolean =>
      (claimant === 'batch' || other.claimant === claimant) && (scope === undefined || isDeepStrictEqual(other.scope, asStored(scope)));
    const { hosts } = this.#args;
    const mayServe = (on = ''): boolean => scope === undefined || !hosts.serving.has(on) || hosts.mayHave(on, scope);
    const coming = this.#coming.filter((job) => (device === undefined || job.purpose.device === device) && mayServe(job.device));
    return (
      coming.find(
        ({ phase, submittedAt, hasNoMachine }) => phase !== 'waiting' || (!hasNoMachine && this.#now - submittedAt < SETTLE_MS),
      ) ?? coming.find(({ purpose }) => isAlike(purpose))
    );
  }

  #retryAllMachines(): void {
    this.#avoided.clear();
    this.#retriesAllAt = this.#now;
  }

  #becameReady(job: string): void {
    if (this.#readyAt.has(job)) return;
    this.#readyAt.set(job, this.#now);
    this.#wasReady = true;
    this.#failure = undefined;
    this.#knowsFailures = true;
  }

  #end(job: string, afterMs = 0): void {
    this.#endsAt.set(job, this.#now + afterMs);
    if (afterMs === 0) this.#review();
  }

  #review(): void {
    const { context, changed, log, hosts } = this.#args;
    if (this.#isBusy) return;
    this.#isBusy = true;
    context.pipe(this.#reconcile(), (result) => {
      this.#isBusy = false;
      if (!result.ok) log.warn({ model: hosts.model.name, error: result.error }, 'the jobs of a model server were not updated');
      changed();
    });
  }

  /** The pool handles messages meanwhile, so each step reads the fields again. */
  async #reconcile(): Promise<void> {
    const jobs = this.#args.jobs();
    if (!this.#knowsFailures) await this.#readFailures(jobs);
    await this.#read(jobs);
    for (const [id, at] of this.#endsAt) if (at <= this.#now) await jobs.cancel(id);
    const wish = this.#wish;
    const isUnsettled =
      [...this.#endsAt.values()].some((at) => at > this.#now) ||
      this.#readyElsewhere.some((id) => this.#now - (this.#readyAt.get(id) ?? 0) < SETTLE_MS);
    if (wish === undefined || isUnsettled) return;
    if (!this.#isPaused && this.#jobFor(wish) === undefined && this.#isWanted(wish)) await this.#submit(jobs, wish);
    if (this.#wish === wish) this.#wish = undefined;
  }

  #isWanted({ claimant, scope }: Wish): boolean {
    const { queues, replicas } = this.#args;
    if (scope === undefined) return claimant === 'job' || (this.#isBelowMinimum && this.#now >= this.#keepsLoadedAt);
    return queues.items.some((request) => claimant === 'batch' || !replicas.hasAssignable(replicas.excludedFor(request)));
  }

  /** The store does not say which failed jobs had been ready. If the server has ever been, they count as crashes, which hold back no request. */
  async #readFailures(jobs: ServerJobs): Promise<void> {
    const { server } = this.#args;
    const failed = await jobs.lastFailed(server);
    const [last] = failed;
    const stableMs = server.order.startSeconds * 1_000 + STABLE_MS;
    const stable = failed.findIndex(({ submittedAt, finishedAt }) => (finishedAt ?? 0) - submittedAt >= stableMs);
    const failure = last && (await jobs.failureOf(last.id));
    if (failure !== undefined && !this.#knowsFailures) {
      const count = stable < 0 ? failed.length : stable + 1;
      const failedAt = last?.finishedAt ?? 0;
      if (this.#wasReady) this.#crashes = count;
      else this.#failures = count;
      this.#keepsLoadedAt = failedAt + pauseMs(count - 1);
      this.#failure = { ...failure, retryAt: this.#wasReady ? failedAt : this.#keepsLoadedAt };
    }
    this.#knowsFailures = true;
  }

  async #read(jobs: ServerJobs): Promise<void> {
    const { server, allModels, queues } = this.#args;
    const known = new Set([...this.#open.map(({ id }) => id), ...this.#endsAt.keys()]);
    const open = (await jobs.open(server.order.model)).filter(({ sha256 }) => sha256 === server.order.sha256);
    const everywhere = this.#isClosed ? undefined : await (await allModels().find(server.order.model, ASK))?.pool.report(undefined, ASK);
    const waits = await Promise.all(open.map(async (job) => (job.phase === 'running' ? {} : jobs.waitOf(job))));
    for (const id of known) if (!open.some((job) => job.id === id)) await this.#readEnd(jobs, id);
    this.#open = open.map((job, at) => ({ ...job, ...waits[at] }));
    this.#isStale = this.#readyHere.some((id) => !open.some((job) => job.id === id));
    const ready = (everywhere?.server?.jobs ?? []).flatMap(({ id, state }) => (state === 'ready' ? id : []));
    this.#readyElsewhere = ready.filter((id) => !this.#readyHere.includes(id) && !this.#endsAt.has(id));
    for (const id of this.#readyElsewhere) this.#becameReady(id);
    const isNeeded = queues.size + (everywhere?.queued ?? 0) > 0 || this.#isBelowMinimum;
    for (const job of this.#coming) {
      const { avoided, limits: _limits, ...wish } = job.purpose;
      const isAvoiding = job.phase === 'waiting' && avoided !== undefined;
      const hasNoOther = isAvoiding && job.hasNoMachine === true;
      const isOutdated = isAvoiding && job.submittedAt < this.#retriesAllAt;
      if (hasNoOther) this.#avoided.clear();
      if (isOutdated) this.#wish ??= wish;
      if (hasNoOther || isOutdated || this.#isObsolete(job, isNeeded)) this.#endsAt.set(job.id, 0);
    }
  }

  /** A start that has failed on one machine is repeated on another. */
  async #readEnd(jobs: ServerJobs, id: string): Promise<void> {
    const failure = await jobs.failureOf(id);
    const { purpose } = this.#open.find((job) => job.id === id) ?? {};
    const failedOn = this.#readyAt.has(id) ? undefined : failure?.device;
    const machines = failedOn === undefined ? [] : await this.#args.allModels().machines(undefined, ASK);
    this.#ended(id, failure);
    if (failedOn === undefined) return;
    this.#avoided.add(failedOn);
    this.#avoidsUntil = this.#now + RETRY.maxMs;
    if (machines.every(({ device = '' }) => this.#avoided.has(device))) this.#avoided.clear();
    else if (purpose?.claimant === 'job' && purpose.device === undefined) this.#wish ??= { claimant: 'job' };
  }

  /** A start continues without its requests, because a client may give up sooner than a server starts. */
  #isObsolete({ id, phase, purpose, submittedAt, hasNoMachine }: OpenJob & Partial<JobWait>, isNeeded: boolean): boolean {
    // The replica of another coordinator may be finishing its replies.
    if (this.#isClosed) return phase !== 'running';
    if (!isDeepStrictEqual(purpose.limits, this.#limits) && (phase !== 'running' || !this.#readyAt.has(id))) return true;
    if (phase !== 'waiting') return false;
    if (this.#readyAt.has(id)) return true;
    return (
      !isNeeded &&
      (purpose.claimant !== 'job' || hasNoMachine === true) &&
      this.#now - submittedAt >= (hasNoMachine ? NO_MACHINE_MS.kept : SETTLE_MS)
    );
  }

  async #submit(jobs: ServerJobs, wish: Wish): Promise<void> {
    const { server } = this.#args;
    const { sha256 } = server.order;
    const history = [sha256, this.#lastEnded, this.#open.map((job) => job.id), Math.floor(this.#now / ID_PERIOD_MS)];
    const id = serverJobId(sha256Hex(Buffer.from(history.join())));
    const purpose = asStored({ ...wish, limits: this.#limits, ...(this.#avoided.size > 0 && { avoided: [...this.#avoided] }) });
    try {
      await jobs.submit(id, server, purpose);
      this.#open.push({ id, sha256, purpose, submittedAt: this.#now, phase: 'queued' });
      if (this.#wish === undefined) this.#end(id);
    } catch (error) {
      if (statusOf(error) >= 500) throw error;
      this.#ended(id, { job: null, reason: `its job was refused: ${messageOf(error)}`, log: '' });
    }
  }

  #ended(job: string, failure: Omit<ServerFailure, 'retryAt'> | undefined): void {
    const readyAt = this.#readyAt.get(job);
    this.#readyAt.delete(job);
    this.#endsAt.delete(job);
    this.#lastEnded = job;
    if (readyAt !== undefined) this.#failures = 0;
    if (readyAt !== undefined && (failure === undefined || this.#now - readyAt >= STABLE_MS)) this.#crashes = 0;
    // The failures of further replicas must not keep this one from starting again.
    if (readyAt !== undefined) this.#failure = undefined;
    if (failure === undefined) return;
    if (readyAt !== undefined) this.#keepsLoadedAt = this.#now + pauseMs(this.#crashes++);
    // The failures of one round over the machines count once.
    else if (this.#avoided.size === 0 || this.#failures === 0) this.#failures += 1;
    if (failure.device === undefined) this.#avoided.clear();
    this.#failure = { ...failure, retryAt: this.#now + (readyAt === undefined ? pauseMs(this.#failures) : 0) };
  }
}
