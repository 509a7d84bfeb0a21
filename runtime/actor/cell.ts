import type { AnyChildSpec, Termination } from './actor.ts';
import type { Activity } from './crash-report.ts';
import { type DeadLetterReason, refusalFor } from './dead-letters.ts';
import { Delay, withinTime } from './delay.ts';
import { Stashed, StashFull } from './errors.ts';
import { HandlerTable } from './handler-table.ts';
import { Incarnation, type Cleanup } from './incarnation.ts';
import type { Kernel } from './kernel.ts';
import type { Message } from './mailbox.ts';
import { PendingAsk } from './pending-ask.ts';
import type { Ending, Phase } from './phase.ts';
import type { Protocol } from './protocol.ts';
import type { Recorder } from './recorder.ts';
import { ActorRef, type Admission } from './ref.ts';
import { type Callback, Runner, type RunnerOwner } from './runner.ts';
import { Supervisor, type Verdict } from './supervisor.ts';
import { tracedCallback } from './traced-callback.ts';
import type { Watch } from './watch.ts';

const DEFAULT_CAPACITY = 1024;
const DEFAULT_SHUTDOWN_MS = 5_000;
const BY_ITSELF: Ending = { reason: 'stopped' };
/** The verdict for an actor whose end needs no decision by a supervisor. */
const ENDS: Verdict = { outcome: 'stop', restartsInPeriod: 0 };

/** One actor: its place in the tree and its lifecycle (see `Phase`). It admits messages, and its `Runner` decides when they are handled. */
export class Cell implements RunnerOwner {
  readonly kernel: Kernel;
  readonly parent: Cell | null;
  readonly ref: ActorRef;
  readonly runner: Runner<Cell> = new Runner(this);
  /** The maximum number of queued messages. */
  readonly capacity: number;
  spec: AnyChildSpec;
  phase: Phase = 'starting';
  /** For the parent's supervisor only: the neighbours in start order. */
  older: Cell | null = null;
  younger: Cell | null = null;
  restarts = 0;
  /** The time of the next restart, on the monotonic clock. */
  restartsAt: number | null = null;
  lastError: unknown;
  /** Set while the actor is being examined. */
  recorder: Recorder | null = null;
  /** The trace context of the code that spawned the actor. */
  readonly #spawnTrace: unknown;
  #generatedName: string | null = null;
  #incarnation: Incarnation | null = null;
  #handlers: HandlerTable | null = null;
  #supervisor: Supervisor<Cell> | null = null;
  #watchers: Set<Watch> | null = null;
  /** The stashed messages, oldest first. */
  #stash: Message[] | null = null;
  /** Why the actor ends permanently. Once this is set, it admits no further messages. */
  #ending: Ending | null = null;
  /** The end of the incarnation was requested from outside, so an error until then is not a failure. */
  #isHaltRequested = false;
  #haltDeadline: Delay | null = null;
  /** The callers of `halt` and `restart` that wait for the phase to settle. */
  #waiters: (() => void)[] | null = null;

  constructor(kernel: Kernel, parent: Cell | null, spec: AnyChildSpec) {
    this.kernel = kernel;
    this.parent = parent;
    this.spec = spec;
    this.capacity = Math.max(spec.mailbox?.capacity ?? spec.actor.mailbox?.capacity ?? DEFAULT_CAPACITY, 1);
    this.ref = new spec.actor.protocol.Ref(this);
    this.#spawnTrace = kernel.tracing?.current();
    this.runner.connect();
  }

  /** The cell behind a ref. Only cells create refs. */
  static of(ref: ActorRef): Cell {
    return ActorRef.targetOf(ref) as Cell;
  }

  /** Called by its supervisor. */
  createChild(spec: AnyChildSpec): Cell {
    return new Cell(this.kernel, this, spec);
  }

  /** Computed on demand, because most paths are never needed. */
  get path(): string {
    const { parent } = this;
    if (parent === null) return '/';
    return parent.parent === null ? `/${this.name}` : `${parent.path}/${this.name}`;
  }

  /** The id, or a name that is generated on first use. */
  private get name(): string {
    return this.spec.id ?? (this.#generatedName ??= this.parent?.children.nextName() ?? '');
  }

  /** The number of watchers. */
  get watcherCount(): number {
    return this.#watchers?.size ?? 0;
  }

  /** How the actor ended, if it has ended permanently. */
  get termination(): Termination | null {
    return this.phase === 'stopped' && this.#ending !== null ? { path: this.path, ...this.#ending } : null;
  }

  /** The supervisor of its children, created with the first child. */
  get children(): Supervisor<Cell> {
    return (this.#supervisor ??= new Supervisor<Cell>(this));
  }

  get hasChildren(): boolean {
    return this.#supervisor?.isEmpty === false;
  }

  /** Whether it handles its children's failures, which it does not while it is ending. */
  get isSupervising(): boolean {
    return this.phase === 'running' || this.phase === 'starting';
  }

  tell(name: string, payload: unknown): Admission {
    return this.admit(name, payload, null);
  }

  ask(name: string, payload: unknown, timeoutMs: number): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (!Number.isFinite(timeoutMs)) throw new RangeError(`'${name}' to ${this.path}: an ask needs a finite timeoutMs`);
      const pending = new PendingAsk({ cell: this, name, timeoutMs }, resolve, reject);
      if (timeoutMs <= 0) pending.expire();
      else if (this.admit(name, payload, pending) === 'accepted') this.kernel.wheel.schedule(pending, timeoutMs);
    });
  }

  private admit(name: string, payload: unknown, ask: PendingAsk | null): Admission {
    const message: Message = { name, payload, ask, trace: this.kernel.tracing?.current(), next: null };
    this.kernel.counts.sent++;
    if (this.#ending === null && this.runner.mailbox.length < this.capacity) {
      this.runner.send(message);
      return 'accepted';
    }
    const reason = this.#ending === null ? 'full' : 'closed';
    this.recordDeadLetter(message, reason);
    return reason;
  }

  handle(message: Message): unknown {
    const { tracing } = this.kernel;
    this.recorder?.note(message.name);
    tracing?.enter(message.trace);
    return tracing?.isRecording === true ? this.handleInSpan(message) : this.#handlers?.call(message);
  }

  private handleInSpan(message: Message): unknown {
    const name = { protocol: this.protocol.name, message: message.name, path: this.path };
    return this.kernel.tracing?.record(message.trace, name, () => this.#handlers?.call(message));
  }

  /** Runs the callback before this actor's messages. It is dropped if the incarnation ends first. */
  post(callback: Callback): void {
    const { tracing } = this.kernel;
    this.runner.post(tracing === null ? callback : tracedCallback(tracing, callback));
  }

  watch(watch: Watch): void {
    (this.#watchers ??= new Set()).add(watch);
  }

  unwatch(watch: Watch): void {
    this.#watchers?.delete(watch);
  }

  /**
   * Ends the incarnation: the current handler may finish (within `shutdownMs`), then the children stop, then the cleanups run. Messages
   * keep queueing. Resolves when the incarnation has ended.
   */
  halt(): Promise<void> {
    if (this.phase === 'failed') this.tearDown();
    if (this.phase === 'running' || this.phase === 'starting') {
      this.#isHaltRequested = true;
      this.runner.halt();
      if (this.runner.isBusy) {
        this.#haltDeadline ??= new Delay(this.kernel.wheel, this.shutdownMs, () => {
          this.abandon();
        });
      }
    }
    return this.phase === 'waiting' || this.phase === 'stopped' ? Promise.resolve() : this.untilSettled();
  }

  /** Stops the actor permanently and refuses further messages. Resolves when it has stopped. */
  stop(ending: Ending): Promise<void> {
    this.#ending ??= ending;
    if (this.phase === 'waiting') this.finish(this.#ending);
    return this.halt();
  }

  /** Starts the next incarnation of a waiting actor. Resolves when that runs or has failed. */
  restart(): Promise<void> {
    this.restarts++;
    this.restartsAt = null;
    this.phase = 'starting';
    this.runner.connect();
    return this.untilSettled();
  }

  /** Stops normally at the actor's own request, after the current handler. */
  leave(): void {
    if (this.spec.restart !== 'permanent') this.#ending ??= BY_ITSELF;
    this.runner.halt();
  }

  /** Crashes this actor because its children exceeded its restart limit. */
  escalate(error: unknown): void {
    if (this.parent === null) {
      this.report(error, 'supervision', ENDS);
      this.kernel.giveUp(error);
    } else this.crashed(error, 'supervision');
  }

  /** The current incarnation, unless it has failed or is ending. */
  get incarnation(): Incarnation | null {
    return this.isSupervising ? this.#incarnation : null;
  }

  /** The current incarnation, or the one that is about to start. */
  get incarnationOrNext(): Incarnation | null {
    if (this.phase === 'starting') this.#incarnation ??= new Incarnation(this);
    return this.incarnation;
  }

  begin(): unknown {
    // The spec was made with arguments and a protocol that fit the definition.
    const start = this.spec.actor.start as (context: unknown, args: unknown) => unknown;
    this.#incarnation ??= new Incarnation(this);
    this.kernel.tracing?.enter(this.#spawnTrace);
    return start(this.#incarnation, this.spec.args);
  }

  began(handlers: unknown): void {
    this.#handlers = new HandlerTable(this.protocol, handlers);
    this.phase = 'running';
    if (!this.runner.isHalting) this.notifyWaiters();
  }

  private get protocol(): Protocol {
    return this.spec.actor.protocol;
  }

  halted(): void {
    if (this.isExpected) this.tearDown();
    else this.fail(undefined, 'message');
  }

  crashed(error: unknown, activity: Activity): void {
    this.lastError = error;
    this.fail({ error }, activity);
  }

  /** The number of queued messages, including stashed ones. */
  get waiting(): number {
    return this.runner.mailbox.length + (this.#stash?.length ?? 0);
  }

  /** Stashes the current message. @throws Stashed, which the handler must not catch */
  stash(): never {
    if (this.runner.current === null) throw new TypeError(`${this.path}: stash() can be called only in a message handler`);
    if ((this.#stash?.length ?? 0) >= this.capacity) throw new StashFull(this.path, this.capacity);
    throw Stashed.now;
  }

  stashed(message: Message): void {
    (this.#stash ??= []).push(message);
  }

  /** Puts the stashed messages at the front of the mailbox, in their original order. */
  unstash(): void {
    if (this.#stash === null) return;
    for (const message of this.#stash.toReversed()) this.runner.mailbox.unshift(message);
    this.#stash = null;
    this.runner.schedule();
  }

  /** Handles a crash, or (with `undefined`) a permanent actor that stopped itself. An actor that is already stopping just stops. */
  private fail(failure: { readonly error: unknown } | undefined, activity: Activity): void {
    const message = this.runner.current;
    const linked = failure === undefined ? [] : (this.#incarnation?.linked ?? []);
    const expected = this.isExpected;
    this.disconnect();
    this.phase = 'failed';
    if (message !== null) this.recordDeadLetter(message, 'crashed', failure?.error);
    const supervisor = this.parent?.children;
    const verdict: Verdict = expected || supervisor === undefined ? ENDS : supervisor.judge(this, failure !== undefined);
    if (failure !== undefined) this.report(failure.error, activity, verdict, message?.name);
    for (const other of linked) other.linkCrashed(this.path, failure?.error);
    if (expected) this.tearDown();
    else supervisor?.carryOut(this, verdict, failure);
  }

  /** Abandons a handler that did not settle within the shutdown timeout. */
  private abandon(): void {
    const message = this.runner.current;
    this.tearDown();
    if (message !== null) this.recordDeadLetter(message, 'abandoned');
  }

  private tearDown(): void {
    this.#haltDeadline?.cancel();
    this.#haltDeadline = null;
    this.#isHaltRequested = false;
    this.disconnect();
    this.phase = 'ending';
    const cleanups = this.#incarnation?.cleanups ?? [];
    this.#incarnation = null;
    if (!this.hasChildren && cleanups.length === 0) this.incarnationEnded();
    else void this.stopChildrenAndCleanUp(cleanups);
  }

  private async stopChildrenAndCleanUp(cleanups: readonly Cleanup[]): Promise<void> {
    await this.#supervisor?.stopAll();
    if (cleanups.length > 0 && !(await withinTime(this.kernel.wheel, this.shutdownMs, this.cleanUp(cleanups)))) {
      const error = new Error(`the cleanups of ${this.path} did not end within ${this.shutdownMs} ms`);
      this.report(error, 'cleanup', ENDS);
    }
    this.incarnationEnded();
  }

  private async cleanUp(cleanups: readonly Cleanup[]): Promise<void> {
    for (const cleanup of cleanups) {
      try {
        await cleanup();
      } catch (error) {
        this.report(error, 'cleanup', ENDS);
      }
    }
  }

  /** Called when the incarnation has ended completely. */
  private incarnationEnded(): void {
    this.#supervisor = null;
    this.phase = 'waiting';
    if (this.#ending === null) this.notifyWaiters();
    else this.finish(this.#ending);
  }

  private finish(ending: Ending): void {
    this.recorder?.end();
    this.phase = 'stopped';
    // Refs outlive the actor, if only in an outgrown table of a Map, and V8 would promote everything that the arguments reach.
    if (this.spec.args !== undefined) this.spec = { ...this.spec, args: undefined };
    const { mailbox, handled } = this.runner;
    for (let message = mailbox.shift(); message !== null; message = mailbox.shift()) this.recordDeadLetter(message, 'stopped');
    this.kernel.counts.handledByEnded += handled;
    this.parent?.children.remove(this);
    if (this.#watchers !== null) for (const watch of this.#watchers) watch.terminated({ path: this.path, ...ending });
    this.#watchers = null;
    this.notifyWaiters();
  }

  /** Whether this end was requested, so that the supervisor has nothing to decide. */
  private get isExpected(): boolean {
    return this.#ending !== null || this.#isHaltRequested;
  }

  private disconnect(): void {
    this.#incarnation?.end();
    this.#handlers = null;
    this.runner.disconnect();
    // The stashed messages go to the next incarnation, or become dead letters.
    this.unstash();
  }

  private untilSettled(): Promise<void> {
    return new Promise((resolve) => {
      (this.#waiters ??= []).push(resolve);
    });
  }

  private notifyWaiters(): void {
    if (this.#waiters === null) return;
    for (const waiter of this.#waiters) waiter();
    this.#waiters = null;
  }

  private get shutdownMs(): number {
    return this.spec.shutdownMs ?? DEFAULT_SHUTDOWN_MS;
  }

  private recordDeadLetter({ name, payload, ask }: Message, reason: DeadLetterReason, error?: unknown): void {
    ask?.reject(refusalFor(reason, this.path, name, error));
    this.kernel.deadLetters.add({ path: this.path, message: name, reason, ...(error === undefined ? {} : { error }) }, payload);
  }

  private report(error: unknown, activity: Activity, verdict: Verdict, message?: string): void {
    this.kernel.report({
      path: this.path,
      protocol: this.protocol.name,
      error,
      activity,
      ...(message === undefined ? {} : { message }),
      ...verdict,
      at: this.kernel.host.clock.wall(),
    });
  }
}
