import type { AttemptOwner, AttemptRef } from '#agent/attempt/attempt.protocol.ts';
import { createVoteSigner, type VoteSigner } from '#agent/attempt/vote-signer.ts';
import { excessOf, fitsBeside, isWithin, OVER_LIMITS_REASON, type Reserved, reservedBy } from '#agent/attempt/within-limits.ts';
import { WorkerLease } from '#agent/attempt/worker-lease.ts';
import { WorkerSeats } from '#agent/attempt/worker-seats.ts';
import { ownInputs } from '#agent/bundle/packed-inputs.ts';
import type { RunningProcess } from '#agent/drivers/driver.ts';
import { SandboxServer } from '#agent/models/sandbox-server.ts';
import { SessionPolicy } from '#agent/sessions/session-policy.ts';
import { UserInput } from '#agent/sessions/user-input.ts';
import type { AgentHello, CheckpointMessage, DisplaceOrder, AttemptSpec } from '#contract/agent/agent-link.ts';
import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import { isDiskFull, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';
import { ENTERED } from '#contract/exec/entered.ts';
import { savingMs } from '#contract/exec/workspace.ts';
import { SERVER_UNLOADED } from '#contract/inference/model-server.ts';
import { fenceText, type Fence, MIB } from '#contract/primitives.ts';

import { AttemptQueue } from './attempt-queue.ts';
import { type LinkAttempt, describeAttempt } from './attempt-state.ts';
import type { Drain } from './drain.ts';
import type { Heartbeat } from './heartbeat.ts';
import type { LinkArgs } from './link-args.ts';
import type { RunningShard, LinkContext } from './link.protocol.ts';
import { createMemoryReview } from './memory-review.ts';
import { Paging } from './paging.ts';
import { Preemption, RELEASE_REASONS } from './preemption.ts';
import type { AttemptName, Uplink } from './uplink.ts';

/** Why a paused machine hands work back. */
export function pauseReason({ outsideHours }: Vitals): string {
  return outsideHours === true ? 'its machine is outside its hours' : 'its machine was paused by its owner';
}

interface Parts {
  readonly uplink: Uplink;
  readonly heartbeat: Heartbeat;
  readonly drain: Drain;
}

/**
 * The attempts of this machine that have no vote yet.
 *
 *   queued ──a slot of its job is free──▶ running ──its process ends──▶ signing ──▶ finished | failed
 *   queued ──the grid reclaims it, or a new session starts──▶ dropped
 *   any state ──stopped by the grid, or released for a drain or the machine's user──▶ ended
 *
 * No queued attempt starts while the machine may not work or has no connection. Placement sees that too, and reclaims them.
 */
export class LinkAttempts {
  /** The worker processes that are kept between attempts. */
  readonly seats: WorkerSeats;
  readonly memory: ReturnType<typeof createMemoryReview>;
  /** The agent is stopping. Its vitals show a pause meanwhile. */
  isStopping = false;
  readonly #context: LinkContext;
  readonly #args: LinkArgs;
  readonly #parts: Parts;
  readonly #attempts = new Map<string, LinkAttempt>();
  readonly #queue = new AttemptQueue<LinkAttempt>();
  readonly #signer: VoteSigner;
  readonly #owner: AttemptOwner;

  constructor(context: LinkContext, args: LinkArgs, parts: Parts) {
    const { self } = context;
    this.#context = context;
    this.#args = args;
    this.#parts = parts;
    this.#signer = createVoteSigner({
      key: args.key,
      slots: args.capabilities.slots,
      hasQueue: (job) => this.#queue.hasWaiting(job),
      attemptsOf: (job) => this.commands().filter((command) => command.job === job).length,
      after: (ms, run) => context.after(ms, run),
    });
    this.seats = new WorkerSeats({
      capacity() {
        const { slots, cores, memoryBytes } = args.capabilities;
        const ceilings = ceilingsOf(parts.heartbeat.vitals.limits);
        return {
          slots,
          cores: Math.min(Math.max(cores, slots), ceilings.cores),
          memoryMiB: Math.min(memoryBytes / MIB, ceilings.memoryMiB),
        };
      },
      freeBytes: () => args.readLoad().memoryFreeBytes,
      mayKeep: (command) => this.#mayWork(command),
      isDisplaced: ({ fence }) => this.attemptOf(fence)?.displacement !== undefined,
      after: (ms, run) => context.after(ms, run),
    });
    this.memory = createMemoryReview(args, parts.heartbeat, {
      running: () => this.#queue.running(),
      has: (fence) => this.has(fence),
      release: (command, reason) => this.release(command, reason),
    });
    this.#owner = {
      checkpoint: (message) => void self.checkpoint(message),
      vacated: (fence) => void self.vacated(fence),
      finished: (result) => void self.finished(result),
      failed: (failure) => void self.failed(failure),
      report: parts.uplink.report,
    };
  }

  get size(): number {
    return this.#attempts.size;
  }

  has(fence: Fence): boolean {
    return this.#attempts.has(fenceText(fence));
  }

  refOf(fence: Fence): AttemptRef | undefined {
    return this.#attempts.get(fenceText(fence))?.ref;
  }

  attemptOf(fence: Fence): LinkAttempt | undefined {
    return this.#attempts.get(fenceText(fence));
  }

  leaseOf(fence: Fence): WorkerLease | undefined {
    return this.#attempts.get(fenceText(fence))?.lease;
  }

  commands(): AttemptSpec[] {
    return Array.from(this.#attempts.values(), ({ command }) => command);
  }

  started(): LinkAttempt[] {
    return [...this.#attempts.values()].filter((attempt) => !this.#queue.isWaiting(attempt));
  }

  /** What the running attempts have reserved. */
  get reserved(): Reserved {
    return reservedBy(this.#running());
  }

  describe(): RunningShard[] {
    return this.started().map(describeAttempt);
  }

  /** The cores that an attempt has reserved. */
  coresOf(fence: Fence): number {
    const attempt = this.#attempts.get(fenceText(fence));
    return reservedBy(attempt === undefined ? [] : [attempt.command]).cores;
  }

  /** Hands back the newest attempts until the others fit the machine's limits. */
  limitsChanged(): void {
    const ceilings = ceilingsOf(this.#parts.heartbeat.vitals.limits);
    for (const command of excessOf(this.#running(), ceilings, this.#hasLent)) this.release(command, OVER_LIMITS_REASON);
    let freeMiB = ceilings.memoryMiB - this.reserved.memoryMiB;
    for (const { command, memoryBytes } of this.displaced()) {
      const keptMiB = Math.min((memoryBytes ?? Infinity) / MIB, reservedBy([command]).memoryMiB);
      if (keptMiB <= freeMiB && isWithin([command], ceilings)) freeMiB -= keptMiB;
      else this.release(command, OVER_LIMITS_REASON);
    }
  }

  displace(order: DisplaceOrder): void {
    const suspended = new Set(order.suspended.map(fenceText));
    const released = new Set(order.released.map(fenceText));
    for (const [key, attempt] of this.#attempts) {
      const next = released.has(key) ? 'released' : suspended.has(key) ? 'suspended' : undefined;
      if (attempt.displacement === next || attempt.displacement === 'released') continue;
      attempt.displacement = next;
      const event = next === undefined ? 'may continue' : `is ${next}: it makes room for other work, or its job is paused`;
      this.#args.log.info({ job: attempt.command.job, shard: attempt.command.shard }, `a shard ${event}`);
    }
    this.conditionChanged();
  }

  displaced(): LinkAttempt[] {
    return [...this.#attempts.values()].filter(
      ({ displacement, preemption }) => displacement !== undefined && preemption?.isSuspended === true,
    );
  }

  countRunTime(ms: number): void {
    for (const attempt of this.#queue.running()) if (attempt.preemption?.isSuspended !== true) attempt.ranMs = (attempt.ranMs ?? 0) + ms;
  }

  /** What a new session is told. The queue is not part of it. */
  inventory(): Pick<AgentHello, 'held' | 'heldGpus' | 'heldMemory' | 'ranMs'> {
    const commands = this.started().map(({ command }) => command);
    const granted = commands.flatMap(({ fence, gpus }) => (gpus ? [[fenceText(fence), gpus.map(({ index }) => index)] as const] : []));
    const ranMs = Object.fromEntries(this.started().map((attempt) => [attempt.command.fence.seq, attempt.ranMs ?? 0]));
    const memoryOf = (command: AttemptSpec) => ({ limitMiB: command.limits.memoryMiB, reservedMiB: reservedBy([command]).memoryMiB });
    const facts = { ranMs, heldMemory: Object.fromEntries(commands.map((command) => [fenceText(command.fence), memoryOf(command)])) };
    return { held: commands.map(({ fence }) => fence), ...facts, heldGpus: Object.fromEntries(granted) };
  }

  /** Why commands must be handed back; null if they are accepted. */
  refusal(): string | null {
    const { vitals } = this.#parts.heartbeat;
    if (this.#parts.drain.on) return 'the machine is draining and accepts no new work';
    if (vitals.paused !== undefined) return this.#pauseReason();
    return isDiskFull(vitals) ? 'disk full: its machine takes no jobs' : null;
  }

  add(command: AttemptSpec): void {
    // Placement keeps to the limits, but may have leased this attempt before it learnt of new limits.
    // An attempt with `slots` waits in the queue, so it only has to fit an empty machine.
    if (!this.#fits(command, command.slots === undefined ? undefined : [])) return this.release(command, OVER_LIMITS_REASON);
    const input = command.process?.session && new UserInput();
    const policy = input && new SessionPolicy(input, () => this.#parts.heartbeat.reportSuspended());
    const attempt = { command, lease: this.#leaseFor(command), input, policy };
    this.#attempts.set(fenceText(command.fence), attempt);
    this.#queue.add(attempt);
    if (this.#queue.isWaiting(attempt)) this.#advanceQueue(command.job);
    else this.#start(attempt);
    this.#parts.heartbeat.useBusyInterval();
  }

  /** The attempt's process has ended. */
  vacate(fence: Fence): void {
    const attempt = this.#attempts.get(fenceText(fence));
    if (attempt === undefined) return;
    attempt.isFinishing = true;
    this.#freeSlot(attempt);
  }

  /** The attempt has a result or has failed. Returns false if that does not count: it was stopped before, or must run again. */
  ended(fence: Fence): boolean {
    const attempt = this.attemptOf(fence);
    if (attempt?.eviction?.isKilled === true) this.#releaseNow(attempt.command, attempt.eviction.reason);
    else if (attempt?.runsAgain === true) this.#releaseNow(attempt.command, this.isStopping ? this.#pauseReason() : ENTERED);
    this.vacate(fence);
    return this.#attempts.delete(fenceText(fence));
  }

  /** Stops an attempt. Its folder is removed in the background, because a slow disk could delay the heartbeat too long. */
  stop(fence: Fence): void {
    const key = fenceText(fence);
    const attempt = this.#attempts.get(key);
    if (attempt === undefined) return;
    this.#attempts.delete(key);
    attempt.lease?.close();
    attempt.server?.withdraw();
    if (this.#queue.isWaiting(attempt)) this.#queue.remove(attempt);
    this.stopActor(fence, () => {
      if (attempt.command.confirmsStop === true) this.#parts.uplink.confirmStop(fence);
      this.#freeSlot(attempt);
      this.#parts.drain.check();
    });
  }

  stopActor(fence: Fence, then?: () => void): void {
    this.#context.pipe(this.#context.stopChild(`attempt-${fenceText(fence)}`), (ended) => {
      if (!ended.ok) throw ended.error;
      then?.();
    });
  }

  /**
   * Hands an attempt back. Its shard continues elsewhere, from its last checkpoint if there is one. A session frees its cores and memory at
   * once too, but is handed back only when its files are saved.
   */
  release(name: AttemptName, reason: string): void {
    const attempt = this.attemptOf(name.fence);
    if (attempt?.process?.evict === undefined) return this.#releaseNow(name, reason);
    if (attempt.eviction !== undefined) return;
    attempt.eviction = { reason, isKilled: attempt.process.evict() };
    attempt.isFinishing = true;
    attempt.memoryBytes = 0;
    this.#context.after(savingMs(attempt.command.limits), () => {
      if (this.has(name.fence)) this.#releaseNow(name, `${reason}; its last files were not stored in time`);
    });
  }

  #releaseNow({ fence, job, shard }: AttemptName, reason: string): void {
    this.#parts.uplink.send({ type: 'attemptReleased', fence, job, shard, reason });
    this.stop(fence);
  }

  endSession(fence: Fence, restarts = false): void {
    const attempt = this.attemptOf(fence);
    if (attempt?.input === undefined) return;
    if (restarts) this.release(attempt.command, 'a user restarted the shard');
    else if (attempt.process === undefined) this.release(attempt.command, 'the session was ended before its program started');
    else attempt.process.finish?.();
  }

  releaseAll(reason: string): void {
    this.seats.end();
    for (const { command } of this.#attempts.values()) this.release(command, reason);
  }

  /** Drops the given attempts that have not started, and returns them. */
  dropQueued(fences: readonly Fence[] = Array.from(this.#attempts.values(), ({ command }) => command.fence)): Fence[] {
    const queued = fences.filter((fence) => {
      const attempt = this.#attempts.get(fenceText(fence));
      return attempt !== undefined && this.#queue.isWaiting(attempt);
    });
    for (const fence of queued) this.stop(fence);
    return queued;
  }

  checkpoint(message: CheckpointMessage): void {
    const { uplink, drain } = this.#parts;
    const attempt = this.#attempts.get(fenceText(message.fence));
    if (attempt === undefined || attempt.runsAgain === true) return;
    uplink.send(message);
    if (message.event !== 'stored') return;
    if (drain.closing) this.release(attempt.command, 'the machine is drained; it left a checkpoint');
    else attempt.hasCheckpoint = true;
  }

  /** Called when the vitals, the drain or the connection have changed. */
  conditionChanged(): void {
    this.seats.review();
    const { uplink, drain } = this.#parts;
    for (const attempt of this.#attempts.values()) {
      this.#updatePreemption(attempt);
      if (drain.on || !uplink.isConnected) attempt.lease?.recall();
    }
    for (const job of this.#queue.jobs()) this.#advanceQueue(job);
    this.#parts.heartbeat.reportSuspended();
    this.memory.reviewSuspended();
  }

  /** The fence numbers of the suspended attempts. @param delayed those whose inputs wait */
  suspended(delayed: ReadonlySet<number>): number[] {
    const kept = this.started().filter(({ command, preemption }) => preemption?.isSuspended === true || delayed.has(command.fence.seq));
    return kept.map(({ command }) => command.fence.seq);
  }

  #pauseReason(): string {
    return this.isStopping ? 'its agent was stopped' : pauseReason(this.#parts.heartbeat.vitals);
  }

  #leaseFor({ fence, process }: AttemptSpec): WorkerLease | undefined {
    const context = this.#context;
    const terms = process?.worker?.lease;
    const send = this.#parts.uplink.report;
    const confirm = this.#args.awaitHostSignal && ((maxMs: number) => this.#isProgramEndValid(maxMs));
    return (
      terms && new WorkerLease({ fence, terms, send, confirm, now: () => context.clock.now(), after: (ms, run) => context.after(ms, run) })
    );
  }

  #serverFor(command: AttemptSpec): SandboxServer | undefined {
    const { job, fence, process } = command;
    const { upstreams: offers, modelArgs } = this.#args;
    const fail = (reason: string): void => {
      this.#parts.uplink.failed(command, { reason, fault: 'program' });
      this.stop(fence);
    };
    const release = (): void => this.release(command, SERVER_UNLOADED);
    const args = { job, command: process?.argv ?? [], host: modelArgs.host, offers, fail, release };
    const watchFiles = () => this.#args.watchFiles?.(command);
    return process?.server && new SandboxServer({ ...args, watchFiles, order: process.server });
  }

  /** False if the agent is being stopped, in which case the same signal may have ended a program early (host-signal.ts). */
  async #isProgramEndValid(maxMs?: number): Promise<boolean> {
    return (await this.#args.awaitHostSignal?.(maxMs)) === true && !this.isStopping;
  }

  #freeSlot(attempt: LinkAttempt): void {
    this.#queue.remove(attempt);
    // Under a limit, the attempts of other jobs may be waiting for these cores.
    for (const job of this.#parts.heartbeat.vitals.limits === undefined ? [attempt.command.job] : this.#queue.jobs())
      this.#advanceQueue(job);
  }

  /** The commands of the attempts that occupy a slot and were not stopped, the oldest first. */
  #running(): AttemptSpec[] {
    const running = this.#queue.running().filter(({ command, displacement }) => displacement === undefined && this.has(command.fence));
    return running.sort((a, b) => (a.startedAt ?? Infinity) - (b.startedAt ?? Infinity) || 0).map(({ command }) => command);
  }

  readonly #hasLent = ({ fence }: AttemptSpec): boolean => this.attemptOf(fence)?.policy?.hasLent === true;

  /** @param beside default: the running attempts */
  #fits(command: AttemptSpec, beside?: readonly AttemptSpec[]): boolean {
    const ceilings = ceilingsOf(this.#parts.heartbeat.vitals.limits);
    if (ceilings.cores === Infinity && ceilings.memoryMiB === Infinity) return true;
    return fitsBeside(beside ?? this.#running(), command, ceilings, this.#hasLent);
  }

  #mayWork(command: AttemptSpec): boolean {
    const { isTooHot, vitals } = this.#parts.heartbeat;
    return !isTooHot && !isWantedBack(vitals, command.through) && this.refusal() === null;
  }

  #advanceQueue(job: string): void {
    const mayStart = ({ command }: LinkAttempt): boolean => this.#parts.uplink.isConnected && this.#mayWork(command);
    const { started, next } = this.#queue.advance(job, mayStart, ({ command }) => this.#fits(command));
    for (const attempt of started) this.#start(attempt);
    for (const attempt of next) attempt.ref ??= this.#spawn(attempt, true);
  }

  #start(attempt: LinkAttempt): void {
    attempt.startedAt = this.#context.clock.wall();
    attempt.ref?.start();
    const ref = (attempt.ref ??= this.#spawn(attempt, false));
    const { command } = attempt;
    attempt.preemption = new Preemption({
      now: () => this.#context.clock.now(),
      after: (ms, then) => this.#context.after(ms, then),
      suspend: () => {
        attempt.suspendedAt = this.#context.clock.wall();
        attempt.paging = new Paging();
        ref.suspend();
      },
      resume: () => void ref.resume(),
      // The release of a session saves its workspace.
      leavesCheckpoint: command.checkpoint !== undefined && command.process?.session === undefined,
      release: (reason) => {
        if (this.has(command.fence)) this.release(command, attempt.hasCheckpoint ? `${reason}; it left a checkpoint` : reason);
      },
    });
    this.#updatePreemption(attempt);
  }

  #spawn(attempt: LinkAttempt, isQueued: boolean): AttemptRef {
    const { command } = attempt;
    const { fence, job, shard } = command;
    attempt.server = this.#serverFor(command);
    const onStarted = (process: RunningProcess): void => {
      attempt.process = process;
      attempt.server?.started(process);
    };
    const onMemory = (bytes: number): void => this.memory.measured(attempt, bytes);
    const onSaved = (problem?: string): void => void this.#context.self.saved({ fence, problem });
    const isLeaving = (): boolean => attempt.preemption?.isLeaving === true || this.#parts.drain.closing;
    const isUnhurried = (): boolean => attempt.preemption?.isUnhurried === true;
    const confirm = (): Promise<void> => this.#isProgramEndValid().then((isValid) => void (attempt.runsAgain ||= !isValid));
    let endConfirmation: Promise<void> | undefined;
    const confirmEnd = this.#args.awaitHostSignal && (() => endConfirmation ?? confirm());
    const onCollect = (): void => {
      attempt.isFinishing = true;
      endConfirmation = confirmEnd?.();
    };
    const user = { inputs: () => attempt.input?.count ?? 0, isConnected: () => this.#parts.uplink.isConnected };
    const attemptArgs = {
      command,
      isQueued,
      isLeaving,
      onSaved,
      isStopping: () => this.isStopping,
      onStarted,
      onStopped: () => attempt.server?.withdraw(true),
      onMemory,
      calls: attempt.lease,
      otherInputs: () => this.commands().flatMap((other) => (other.job === job ? ownInputs(other) : [])),
      user: { ...user, ...attempt.policy?.hooks, growth: command.growsMemory && this.memory.growthOf(attempt) },
    };
    const ref = this.#context.spawn({
      id: `attempt-${fenceText(fence)}`,
      actor: this.#args.attempt,
      restart: 'temporary',
      args: {
        ...this.#args,
        ...attemptArgs,
        isUnhurried,
        onCollect,
        confirmEnd,
        owner: this.#owner,
        signer: this.#signer,
        seats: this.seats,
      },
    });
    // A crash of the attempt's actor is a failed attempt, never a silent one.
    this.#context.watch(ref, ({ reason }) => {
      attempt.preemption?.end();
      if (reason === 'crashed') this.#owner.failed({ fence, job, shard, reason: 'the agent could not carry it out' });
    });
    return ref;
  }

  #updatePreemption({ preemption, command, isFinishing, displacement, hasCheckpoint }: LinkAttempt): void {
    const { vitals, isTooHot } = this.#parts.heartbeat;
    const order = isFinishing === true ? undefined : displacement;
    const cause = isWantedBack(vitals, command.through) ? 'wanted' : isTooHot ? 'hot' : order === undefined ? null : 'displaced';
    // A drain need not wait for an attempt that can continue elsewhere.
    const mustRelease = order === 'released' || (order === 'suspended' && hasCheckpoint === true && this.#parts.drain.on);
    const willDeliverResult = isFinishing === true && (!this.isStopping || this.#args.isLastRun === true);
    const isKeptDuringPause = vitals.outsideHours === true || willDeliverResult;
    if (vitals.paused !== undefined && !isKeptDuringPause) preemption?.leave(this.#pauseReason());
    else if (cause !== null && mustRelease) preemption?.leave(RELEASE_REASONS.displaced, cause);
    else if (cause !== null && command.leavesAtOnce === true) preemption?.leave(RELEASE_REASONS[cause]);
    else preemption?.update(cause);
  }
}
