import type { AttemptEvent, IncomingVote } from '#actors/job/job-events.protocol.ts';
import type { AttemptOutcome } from '#actors/placement/placement.protocol.ts';
import { type DisplaceOrder, type FromAgent, type AttemptSpec, objectsOfAttempt } from '#contract/agent/agent-link.ts';
import type { AttemptReportMessage } from '#contract/agent/attempt-report.ts';
import { type CallMessage, LEASE_TERMS, type LeaseReport } from '#contract/agent/lease-link.ts';
import { type InputSpace, inputsBlock } from '#contract/data/job-sizes.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import { fenceText, type Fence, MIB, type ObjectRef } from '#contract/primitives.ts';
import { MAX_VOTE_BATCH } from '#contract/receipts/vote-batch.ts';
import { RECLAIMED } from '#store/history.ts';
import type { LeasedAttempt } from '#store/open-work.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { AttemptRow } from '#store/rows.ts';
import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';

import { attemptEndOf, isCrowdedOut } from './attempt-ends.ts';
import { AwaitedCommands, type GrantedLease } from './awaited-commands.ts';
import { type CommandBatcher, type CommandBatcherOptions, createCommandBatcher } from './command-batcher.ts';
import { type DeviceGate, NOT_ALLOWED } from '../device-gate.ts';
import type { StopOrder, VoteOutcome } from '../device.protocol.ts';
import { HeldAttempts, type HeldAttempt } from './held-attempts.ts';
import { createHeldReports, type ReportingSession } from './held-reports.ts';
import { ReportRelay } from './report-relay.ts';
import { SeenEpochs } from '../seen-epochs.ts';
import { isTooLarge } from '../split-by-size.ts';
import { createVoteRelay, type VoteRelay } from './vote-relay.ts';

/** The job that a slot was leased for may be restarting; after this time the slot is released to other jobs. */
const COMMAND_TIMEOUT_MS = 10_000;
/** The most stops that `stopUnleased` sends. An agent lists its running attempts first, and no machine has more slots than this. */
const MAX_UNLEASED_STOPS = 4_096;

type AttemptMessage = Extract<FromAgent, { type: 'vote' | 'votes' | 'offer' | 'attemptReport' | 'checkpoint' | 'offerFailedFiles' }>;
type EndMessage = Extract<FromAgent, { type: 'attemptFailed' | 'attemptReleased' }>;

export interface DeviceAttemptsOptions extends ReportingSession, CommandBatcherOptions {
  /** The device's identity, which accompanies its votes. */
  readonly voter: Omit<IncomingVote, 'message' | 'again' | 'from' | 'trusted'>;
  readonly gate: () => DeviceGate;
  readonly isConnected: () => boolean;
  readonly onHigherEpoch?: (partition: number, epoch: number) => void;
  /** Called after attempts were started or released, with the number that the device held before. */
  readonly onChange: (heldBefore: number) => void;
}

/**
 * The shard attempts of one session, between the agent, the jobs and placement.
 *
 *   awaited (placement leased a slot) ──the job's command──▶ held ──vote answered, failed, stopped──▶ released
 *   awaited ──timeout, reclaimed, or the job ended──▶ released
 *   held ──reclaimed, and the agent confirms that it has not started──▶ released
 *   awaited, held ──the device may no longer have the job──▶ released
 */
export class DeviceAttempts {
  readonly heldReports: ReturnType<typeof createHeldReports>;
  readonly #options: DeviceAttemptsOptions;
  readonly #held: HeldAttempts;
  readonly #awaited = new AwaitedCommands();
  /** The fences of each `reclaim` that the agent has not answered. */
  readonly #reclaims: ReadonlySet<string>[] = [];
  /** The jobs of which the agent may keep a persistent worker. The agent ends the workers of earlier sessions itself. */
  readonly #workerJobs = new Map<string, JobScope>();
  readonly #epochs: SeenEpochs;
  readonly #batcher: CommandBatcher;
  readonly #votes: VoteRelay;
  readonly #reports: ReportRelay;

  constructor(options: DeviceAttemptsOptions) {
    const { self, sessionEpoch, hello, voter, jobs, placement, send, after } = options;
    const { device } = voter;
    this.#options = options;
    this.#held = new HeldAttempts(hello.held);
    this.heldReports = createHeldReports(options, this.#held);
    this.#epochs = new SeenEpochs(hello.epochs, options.onHigherEpoch);
    this.#batcher = createCommandBatcher({ send, after });
    this.#reports = new ReportRelay(device, jobs);
    this.#votes = createVoteRelay({
      attempts: this.#held,
      jobs,
      sender: () => ({ ...voter, trusted: options.gate().trusted, from: self }),
      slots: hello.capabilities.slots,
      vacated: (fences) => {
        const measured = fences.flatMap((fence) => this.#held.get(fence) ?? []).filter(({ peakMiB }) => peakMiB !== undefined);
        for (const [job, ofJob] of Map.groupBy(measured, (attempt) => attempt.job))
          placement().measured({ job, peaksMiB: ofJob.map(({ peakMiB = 0 }) => peakMiB) });
        placement().vacated({ device, sessionEpoch, fences });
      },
    });
  }

  get held(): Pick<HeldAttempts, 'size' | 'shards' | 'fences' | 'all' | 'get'> {
    return this.#held;
  }

  /** At the start of a session: holds the stored leases that the agent still has, and reports all of them to their jobs. */
  adopt(leased: readonly AttemptRow[]): void {
    const { hello, jobs, wall } = this.#options;
    const atAgent = new Set(hello.held.map(fenceText));
    for (const { job, index, fence, leasedAt } of leased) {
      const key = fenceText(fence);
      // The agent states only a lower bound, and placement must not mistake a long attempt for one that is cheap to release.
      const ranMs = Math.max(hello.ranMs[fence.seq] ?? 0, wall() - leasedAt);
      // A false claim gains the agent nothing, because it could as well have omitted the attempt.
      const wasDisplaced = hello.vitals.displaced?.includes(fence.seq) === true;
      if (atAgent.has(key))
        this.#hold({ job, index, fence, ranMs, wasDisplaced, gpus: hello.heldGpus[key], memory: hello.heldMemory[key] });
    }
    const found = leased.map((attempt) => ({
      ...this.heldReports.reportOf(attempt),
      ranMs: hello.ranMs[attempt.fence.seq],
      held: atAgent.has(fenceText(attempt.fence)),
    }));
    this.#tellPlacementOfReturn();
    if (found.length > 0) jobs().report(found);
  }

  /** After a reconnection: tells the jobs that their attempts still run. The agent has ended the leases of workers meanwhile. */
  returned(): void {
    this.#tellPlacementOfReturn();
    this.heldReports.send(this.#held.all().filter(({ isLease }) => isLease !== true));
  }

  /**
   * After `adopt`: stops the agent's attempts that have no lease any more. The stop of an eviction may have been lost with its session, or
   * the shard was finished elsewhere meanwhile. Their jobs are unknown, so the stops repeat an epoch that the agent has reported.
   */
  stopUnleased(): void {
    const { hello, send } = this.#options;
    const [seen] = Object.entries(hello.epochs);
    if (seen === undefined) return;
    const partition = Number(seen[0]);
    const epoch = seen[1];
    for (const fence of hello.held.filter((one) => !this.#held.has(one)).slice(0, MAX_UNLEASED_STOPS))
      send({ type: 'stop', partition, fence, epoch, reason: 'cancelled' });
  }

  /** Asks the agent for the votes of leases that this session does not know: a database failover may have lost them. */
  recall(leased: readonly Fence[]): void {
    const unknown = leased.filter((fence) => !this.#holdsOrAwaits(fence));
    if (unknown.length === 0) return;
    this.#held.recalled(unknown);
    // An acknowledgement that arrived after the recall would make the agent archive the vote again.
    this.#batcher.sendAccepted();
    for (let n = 0; n < unknown.length; n += MAX_VOTE_BATCH)
      this.#options.send({ type: 'recall', fences: unknown.slice(n, n + MAX_VOTE_BATCH) });
  }

  /** Returns the stored leases that this session neither holds nor awaits, and recalls their votes. */
  strays(leased: readonly LeasedAttempt[]): LeasedAttempt[] {
    const strays = leased.filter(({ fence }) => !this.#holdsOrAwaits(fence));
    this.recall(strays.map(({ fence }) => fence));
    return strays;
  }

  leased(grants: readonly GrantedLease[]): void {
    this.#awaited.add(grants);
    this.#options.after(COMMAND_TIMEOUT_MS, () => this.#abandon(grants.map(({ fence }) => fence)));
  }

  reclaim(fences: readonly Fence[]): void {
    this.#abandon(fences);
    const held = fences.filter((fence) => this.#held.has(fence));
    if (held.length === 0) return;
    this.#reclaims.push(new Set(held.map(fenceText)));
    this.flush();
    this.#options.send({ type: 'reclaim', fences: held });
  }

  displace({ suspended, released }: DisplaceOrder): void {
    const { vitals, send } = this.#options;
    const fences = [...suspended, ...released];
    const held = fences.flatMap((fence) => this.#held.get(fence) ?? []);
    const jobs = new Set(held.flatMap(({ job, fence }) => (vitals().displaced?.includes(fence.seq) === true ? [] : job)));
    for (const attempt of held) attempt.wasDisplaced = true;
    this.#abandon(fences);
    // A queued attempt of the same job would take the slot.
    for (const job of jobs) this.reclaim(this.#held.all().flatMap((one) => (one.job === job && !one.voted ? one.fence : [])));
    send({ type: 'displace', suspended, released });
  }

  /** The agent answers each request once, in order. It cannot hand back other attempts, or these at a later time. */
  reclaimed(fences: readonly Fence[]): void {
    const request = this.#reclaims.shift();
    const asked = fences.filter((fence) => request?.has(fenceText(fence)));
    for (const { job, index, fence } of this.#release(asked, 'none'))
      this.#options.jobs().attempt({ job, index, fence, event: 'released', reason: RECLAIMED });
  }

  jobEnded(job: string): void {
    this.#abandon(this.#awaited.ofJob(job));
    this.#endWorkers(job);
  }

  /** The commands are sent by the next `flush`. */
  run(commands: readonly AttemptSpec[]): void {
    const { jobs, onChange } = this.#options;
    const heldBefore = this.#held.size;
    for (const command of commands) {
      const { fence, job, shard: index } = command;
      const grant = this.#awaited.take(fence);
      if (grant === undefined) {
        jobs().attempt({ job, index, fence, event: 'released', reason: RECLAIMED });
        continue;
      }
      const { scope, isLease, isRecalled, memory, ...granted } = grant;
      const refusal = this.#refusalFor(command, scope);
      if (refusal !== null) {
        const [outcome, reason] = refusal;
        this.#freeSlots([fence], outcome);
        jobs().attempt({ job, index, fence, event: outcome === 'failed' ? 'failed' : 'released', reason });
        continue;
      }
      this.#hold({ job, index, fence, scope, memory, ...(isLease && { isLease }) });
      if (command.process?.worker !== undefined) this.#workerJobs.set(job, scope);
      this.#epochs.admit(command.partition, fence.epoch);
      const order = isLease ? asLease(command, isRecalled === true) : command;
      this.#batcher.run({ ...order, ...granted, ...memoryFields(command, memory) });
    }
    if (this.#held.size !== heldBefore) onChange(heldBefore);
  }

  #refusalFor(command: AttemptSpec, scope: JobScope): [AttemptOutcome, reason: string] | null {
    const { gate, vitals, placement } = this.#options;
    if (!gate().allows(scope)) return ['none', NOT_ALLOWED];
    // Placement does not know the inputs of an open job's shards.
    const space = inputSpaceOf(command);
    if (inputsBlock(vitals(), space, 0) !== null) {
      placement().refused({ job: command.job, index: command.shard, space });
      return ['none', 'the device has too little disk space for the inputs'];
    }
    // A command that the link refuses would end the session, and with it every attempt on the device.
    return isTooLarge(command) ? ['failed', 'its arguments and inputs exceed the size limit of a message to a device'] : null;
  }

  flush(): void {
    this.#batcher.sendRuns();
  }

  leaseWorker(fence: Fence): void {
    this.#awaited.mark(fence, { isLease: true });
  }

  /** Sends a call to a leased worker. An attempt that was stopped or evicted is not held, so its device gets no further call. */
  callWorker(call: Omit<CallMessage, 'type'>): void {
    if (this.#leaseOf(call.fence) !== undefined) this.#options.send({ type: 'call', ...call });
  }

  endLeases(fences: readonly Fence[]): void {
    this.flush();
    for (const fence of fences) {
      this.#awaited.mark(fence, { isRecalled: true });
      if (this.#leaseOf(fence) !== undefined) this.#options.send({ type: 'endLease', fence });
    }
  }

  relayLeaseReport(message: LeaseReport, deviceName: string): void {
    const { voter, jobs } = this.#options;
    const attempt = this.#leaseOf(message.fence);
    if (attempt !== undefined) jobs().leaseEvent({ job: attempt.job, index: attempt.index, device: voter.device, deviceName, message });
  }

  stop({ partition, fence, epoch, reason, failed }: StopOrder): void {
    if (this.#awaited.has(fence)) return this.#abandon([fence]);
    // The agent would ignore a stop of a lower epoch, so the slot stays occupied.
    if (!this.#epochs.admit(partition, epoch)) return;
    this.flush();
    this.#options.send({ type: 'stop', partition, fence, epoch, reason });
    const isStopping = this.#held.get(fence)?.voted !== true;
    this.#release([fence], failed === true ? 'failed' : 'none', isStopping);
  }

  /** The jobs of the attempts from earlier sessions, whose scopes are unknown. */
  get adoptedJobs(): string[] {
    return [...new Set(this.#held.all().flatMap(({ job, scope }) => (scope === undefined ? job : [])))];
  }

  /**
   * Stops the running and queued attempts that the device may no longer have, and returns whether there were any. One that has its result
   * may still deliver it, since that sends nothing of the job to the device.
   */
  evict(adopted: ReadonlyMap<string, JobScope | null> = new Map()): boolean {
    const { gate, jobs } = this.#options;
    const disallowed = this.#held
      .all()
      .filter(({ job, voted, scope = adopted.get(job) }) => !voted && scope != null && !gate().allows(scope));
    for (const { job, index, fence } of disallowed) {
      const partition = partitionOf(job);
      this.stop({ partition, fence, epoch: Math.max(fence.epoch, this.#epochs.highest(partition) ?? 0), reason: 'cancelled' });
      jobs().attempt({ job, index, fence, event: 'released', reason: NOT_ALLOWED });
    }
    for (const [job, scope] of this.#workerJobs) if (!gate().allows(scope)) this.#endWorkers(job);
    return disallowed.length > 0;
  }

  votesAccepted(fences: readonly Fence[]): void {
    this.#batcher.accept(fences);
    this.#release(fences, 'accepted');
  }

  voteAnswered({ fence, outcome, reason }: VoteOutcome): void {
    this.#options.send({ type: 'voteSettled', fence, outcome, ...(reason === undefined ? {} : { reason: reason.slice(0, 500) }) });
    this.#release([fence], outcome === 'accepted' ? 'accepted' : 'none');
  }

  offerAnswered(fence: Fence): void {
    this.#held.answered(fence);
  }

  failedFilesPermitted(fence: Fence, files: ObjectRef): void {
    this.#reports.permitted(fence, files);
  }

  /** Passes a message of the agent to its job. */
  relay(message: AttemptMessage): void {
    if (message.type === 'attemptReport') return this.#reported(message);
    if (message.type === 'vote') this.#notePeak(message.fence, message.report?.usage);
    if (message.type === 'votes') for (const { fence, report } of message.votes) this.#notePeak(fence, report?.usage);
    if (message.type !== 'checkpoint' && message.type !== 'offerFailedFiles') return this.#votes.received(message);
    const attempt = this.#held.get(message.fence);
    const { voter, self, jobs, placement } = this.#options;
    if (attempt === undefined) return;
    if (message.type === 'checkpoint' && message.event === 'stored') placement().progressed({ fence: attempt.fence, hasSaved: true });
    if (message.type === 'offerFailedFiles') jobs().failedFiles({ job: attempt.job, from: self, message });
    else jobs().checkpoint({ job: attempt.job, index: attempt.index, device: voter.device, from: self, message });
  }

  /** A session is released only after its last save, when the machine's reason may have passed. */
  excuseRelease(fence: Fence): void {
    const held = this.#held.get(fence);
    if (held !== undefined) held.isReleaseExcused = true;
  }

  /** The agent ended an attempt without a result. `mayReleaseAny`: the machine's condition, such as a drain, excuses a release. */
  ended(message: EndMessage, mayReleaseAny: boolean): void {
    const held = this.#held.get(message.fence);
    const mayRelease = mayReleaseAny || held?.wasDisplaced === true;
    const wasShortOfMemory = isCrowdedOut(message, held?.memory, mayRelease);
    if (held !== undefined && wasShortOfMemory) this.#options.placement().measured({ job: held.job, peaksMiB: [DEFAULT_RUN_MIB] });
    const memory = held?.memory && { limitMiB: held.memory.limitMiB, ...(wasShortOfMemory && { nextLimitMiB: DEFAULT_RUN_MIB }) };
    const { outcome, ...end } = attemptEndOf(message, mayRelease || wasShortOfMemory || held?.isReleaseExcused === true);
    const failure = message.type === 'attemptFailed' ? message.cause.failure : undefined;
    const event = { ...end, ...memory, reason: message.reason, device: this.#options.voter.device, ...(failure && { failure }) };
    for (const { job, index, fence, seconds } of this.#release([message.fence], outcome))
      this.#options.jobs().attempt({ job, index, fence, ...event, ...(seconds !== undefined && { seconds }) });
  }

  /** A job has restarted: reports its attempts, and repeats the messages that it has not answered. */
  reportTo(job: string): void {
    if (this.#held.size === 0) return;
    if (this.#options.isConnected()) this.heldReports.send(this.#held.all().filter((attempt) => attempt.job === job));
    this.#votes.repeat(job);
  }

  /** Reports one event for every held attempt that is `chosen` to its job. */
  notifyJobs(event: AttemptEvent['event'], reason: string, chosen: (attempt: HeldAttempt) => boolean = () => true): void {
    const { jobs, sessionEpoch } = this.#options;
    for (const { job, index, fence } of this.#held.all().filter(chosen)) jobs().attempt({ job, index, fence, event, reason, sessionEpoch });
  }

  /** Queues the shards of the held attempts again. Their votes still count if they arrive in a later session. */
  expireAll(reason: string): void {
    this.notifyJobs('expired', reason);
    this.#release(
      this.#held.all().map(({ fence }) => fence),
      'none',
    );
  }

  #tellPlacementOfReturn(): void {
    const jobs = new Set(this.#held.all().flatMap(({ job, isLease }) => (isLease === true ? [] : job)));
    for (const job of jobs) this.#options.placement().returned({ job, device: this.#options.voter.device });
  }

  #reported(message: AttemptReportMessage): void {
    const attempt = this.#held.get(message.fence);
    const seconds = message.usage?.seconds ?? null;
    if (attempt !== undefined && seconds !== null) attempt.seconds = seconds;
    this.#notePeak(message.fence, message.usage);
    this.#reports.received(message);
  }

  #notePeak(fence: Fence, usage: AttemptReportMessage['usage']): void {
    const attempt = this.#held.get(fence);
    if (attempt?.memory !== undefined && usage?.peakMemoryBytes != null) attempt.peakMiB = usage.peakMemoryBytes / MIB;
  }

  #endWorkers(job: string): void {
    if (!this.#workerJobs.delete(job)) return;
    this.flush();
    this.#options.send({ type: 'endWorkers', job });
  }

  #leaseOf(fence: Fence): HeldAttempt | undefined {
    const attempt = this.#held.get(fence);
    return attempt?.isLease === true && attempt.voted === undefined ? attempt : undefined;
  }

  #holdsOrAwaits(fence: Fence): boolean {
    return this.#held.has(fence) || this.#awaited.has(fence);
  }

  #hold(attempt: HeldAttempt): void {
    this.#held.add(attempt);
    this.#reports.held(attempt);
  }

  #release(fences: readonly Fence[], outcome: AttemptOutcome, isStopping = false): readonly HeldAttempt[] {
    const released = this.#held.remove(fences);
    if (released.length === 0) return released;
    for (const attempt of released) this.#reports.released(attempt, outcome !== 'accepted');
    this.#freeSlots(
      released.map(({ fence }) => fence),
      outcome,
      isStopping,
    );
    this.#options.onChange(this.#held.size + released.length);
    return released;
  }

  /** Frees the slots of those leases whose commands have not arrived. */
  #abandon(fences: readonly Fence[]): void {
    const awaited = fences.filter((fence) => this.#awaited.take(fence) !== undefined);
    this.#freeSlots(awaited, 'none');
  }

  #freeSlots(fences: readonly Fence[], outcome: AttemptOutcome, isStopping = false): void {
    const { placement, voter, sessionEpoch } = this.#options;
    if (fences.length > 0) placement().freed({ device: voter.device, sessionEpoch, fences, outcome, ...(isStopping && { isStopping }) });
  }
}

function memoryFields({ limits, about }: AttemptSpec, memory: GrantedLease['memory']): Pick<AttemptSpec, 'limits' | 'about'> | undefined {
  return memory && { limits: { ...limits, memoryMiB: memory.limitMiB }, about: { ...about, memoryMiB: memory.reservedMiB } };
}

function inputSpaceOf(command: AttemptSpec): InputSpace {
  const { shared, own } = objectsOfAttempt(command);
  const mibOf = (objects: readonly ObjectRef[]): number => objects.reduce((sum, { size }) => sum + size, 0) / MIB;
  return { cachedMiB: mibOf(shared), inputMiB: Math.floor(mibOf(own)) };
}

/** Turns the command into a worker's lease. A lease that was recalled before it began still serves one call, so that it progresses. */
function asLease(command: AttemptSpec, isRecalled: boolean): AttemptSpec {
  const { process } = command;
  if (process?.worker === undefined) return command;
  const lease = isRecalled ? { ...LEASE_TERMS, ms: 0 } : LEASE_TERMS;
  return { ...command, process: { ...process, worker: { ...process.worker, lease } } };
}
