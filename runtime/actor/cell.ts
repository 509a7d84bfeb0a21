import type { AnyChildSpec, Termination } from './actor.ts';
import type { Activity } from './crash-report.ts';
import { type DeadLetterReason, refusalFor } from './dead-letters.ts';
import { Delay, withinTime } from './delay.ts';
import { SetAside, StashFull } from './errors.ts';
import { noExtras, type Extras } from './extras.ts';
import { NONE } from './hot-state.ts';
import { Incarnation, type Cleanup } from './incarnation.ts';
import type { Kernel } from './kernel.ts';
import { PendingAsk } from './pending-ask.ts';
import type { Ending, Phase } from './phase.ts';
import type { Protocol } from './protocol.ts';
import { Recorder, type RecordedMessage } from './recorder.ts';
import { ActorRef } from './ref.ts';
import { Runner, type Turn } from './runner.ts';
import { Supervisor, type Verdict } from './supervisor.ts';
import type { Watch } from './watch.ts';

const DEFAULT_CAPACITY = 1024;
const DEFAULT_SHUTDOWN_MS = 5_000;
/** How long messages are recorded after the actor was examined. */
const RECORDED_MS = 60_000;
const BY_ITSELF: Ending = { reason: 'stopped' };
/** The verdict for an actor whose end needs no decision by a supervisor. */
const ENDS: Verdict = { outcome: 'stop', restartsInPeriod: 0 };

/** An actor's identity and lifecycle. `Runner` implements its message handling. */
export class Cell extends Runner {
  readonly parent: Cell | null;
  spec: AnyChildSpec;
  readonly ref: ActorRef;
  /** For the parent's supervisor only: the neighbours in start order. */
  older: Cell | null = null;
  younger: Cell | null = null;
  phase: Phase = 'starting';
  #incarnation: Incarnation | null = null;
  #extras: Extras<Cell> | null = null;

  constructor(kernel: Kernel, parent: Cell | null, spec: AnyChildSpec) {
    super(kernel);
    this.parent = parent;
    this.spec = spec;
    this.ref = new spec.actor.protocol.Ref(this);
    this.beginNext();
  }

  /** The cell behind a ref. Only cells create refs. */
  static of(ref: ActorRef): Cell {
    return ActorRef.targetOf(ref) as Cell;
  }

  /** Called by its supervisor. A child has the class of its parent. */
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
    return this.spec.id ?? (this.more.name ??= this.parent?.children.nextName() ?? '');
  }

  override get capacity(): number {
    const { spec } = this;
    return spec.mailbox?.capacity ?? spec.actor.mailbox?.capacity ?? DEFAULT_CAPACITY;
  }

  get restarts(): number {
    return this.#extras?.restarts ?? 0;
  }

  get lastError(): unknown {
    return this.#extras?.lastError;
  }

  /** The number of watchers. */
  get watcherCount(): number {
    return this.#extras?.watchers?.size ?? 0;
  }

  /** How the actor ended, if it has ended permanently. */
  get termination(): Termination | null {
    return this.phase === 'stopped' ? { path: this.path, ...this.ending } : null;
  }

  /** The supervisor of its children, created with the first child. */
  get children(): Supervisor<Cell> {
    return (this.more.supervisor ??= new Supervisor<Cell>(this));
  }

  get hasChildren(): boolean {
    const supervisor = this.#extras?.supervisor;
    return supervisor !== null && supervisor !== undefined && !supervisor.isEmpty;
  }

  /** Whether it handles its children's failures, which it does not while it is ending. */
  get isSupervising(): boolean {
    return this.phase === 'running' || this.phase === 'starting';
  }

  /** Whether its code is on the stack or has not settled yet. */
  get isBusy(): boolean {
    return this.isRunning || (this.isSuspended && (this.phase === 'running' || this.phase === 'starting'));
  }

  /** The message being handled, if any. */
  get inHand(): string | undefined {
    const code = this.codeInHand;
    return code === NONE ? undefined : this.nameOf(code);
  }

  /** The message that its last burst handled or is still handling; undefined if the system lane ran last. */
  get latestMessage(): string | undefined {
    const { cell, handled } = this.kernel.inLane;
    if (cell === this && handled === this.handled && !this.isInHand) return undefined;
    return this.slotCode === NONE ? undefined : this.nameOf(this.slotCode);
  }

  /** The name of a message by its kind, or by its code in the mailbox. */
  nameOf(code: number): string {
    return this.protocol.kinds[code < 0 ? ~code : code] ?? `#${code}`;
  }

  ask(kind: number, payload: unknown, timeoutMs: number): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (!Number.isFinite(timeoutMs)) throw new RangeError(`'${this.nameOf(kind)}' to ${this.path}: an ask needs a finite timeoutMs`);
      const pending = new PendingAsk({ cell: this, kind, payload, timeoutMs }, resolve, reject);
      if (timeoutMs <= 0) pending.expire();
      else if (this.tell(~kind, pending) === 'accepted') this.kernel.wheel.schedule(pending, timeoutMs);
    });
  }

  get restartsAt(): number | null {
    return this.#extras?.restartsAt ?? null;
  }

  /** Called by its supervisor. */
  restartsIn(ms: number): void {
    this.more.restartsAt = this.kernel.host.clock.now() + ms;
  }

  stateShownBy(snapshot: () => unknown): void {
    this.more.snapshot = snapshot;
  }

  showState(): unknown {
    return this.#extras?.snapshot?.();
  }

  /** Records its messages for a minute from now. */
  record(): void {
    const { more } = this;
    const { wheel, host } = this.kernel;
    more.forgetRecords?.cancel();
    more.forgetRecords = new Delay(wheel, RECORDED_MS, () => {
      this.forgetRecords();
    });
    if (more.recorder !== null) return;
    more.recorder = new Recorder(host.clock);
    if (this.phase === 'running') this.wrap();
  }

  get recorded(): readonly RecordedMessage[] {
    return this.#extras?.recorder?.messages ?? [];
  }

  watch(watch: Watch): void {
    (this.more.watchers ??= new Set()).add(watch);
  }

  unwatch(watch: Watch): void {
    this.#extras?.watchers?.delete(watch);
  }

  /**
   * Ends the incarnation: the current handler may finish (within `shutdownMs`), then the children stop, then the cleanups run. Messages
   * keep queueing. Resolves when the incarnation has ended.
   */
  halt(): Promise<void> {
    if (this.phase === 'failed') this.tearDown();
    if (this.phase === 'running' || this.phase === 'starting') {
      const more = this.more;
      more.ordered = true;
      if (!this.isHalting) this.haltNext();
      if (this.isBusy && more.deadline === null) {
        more.deadline = new Delay(this.kernel.wheel, this.shutdownMs, () => {
          this.abandon();
        });
      }
    }
    return this.phase === 'waiting' || this.phase === 'stopped' ? Promise.resolve() : this.untilSettled();
  }

  /** Stops the actor permanently and refuses further messages. Resolves when it has stopped. */
  stop(ending: Ending): Promise<void> {
    if (!this.isClosed) this.more.ending = ending;
    this.close();
    if (this.phase === 'waiting') this.finish();
    return this.halt();
  }

  /** Starts the next incarnation of a waiting actor. Resolves when that runs or has failed. */
  restart(): Promise<void> {
    this.more.restarts++;
    this.more.restartsAt = null;
    this.phase = 'starting';
    this.beginNext();
    return this.untilSettled();
  }

  /** Stops normally at the actor's own request, after the current handler. */
  leave(): void {
    if (this.spec.restart !== 'permanent') this.close();
    if (!this.isHalting) this.haltNext();
  }

  /** Crashes this actor because its children exceeded its restart limit. */
  escalate(error: unknown): void {
    if (this.parent === null) {
      this.report(error, 'supervision', ENDS);
      this.kernel.giveUp(error);
    } else this.crashed(error, 'supervision');
  }

  protected override get lane(): Turn[] | null {
    return this.#extras?.lane ?? null;
  }

  protected override set lane(turns: Turn[] | null) {
    if (turns !== null || this.#extras !== null) this.more.lane = turns;
  }

  override get life(): Incarnation | null {
    return this.isSupervising ? this.#incarnation : null;
  }

  /** The current incarnation, or the one that is about to start. */
  get lifeOrNext(): Incarnation | null {
    if (this.phase === 'starting') this.#incarnation ??= new Incarnation(this);
    return this.life;
  }

  /** Whether this is the current incarnation. An old one does nothing. */
  isCurrent(incarnation: Incarnation): boolean {
    return incarnation === this.life;
  }

  protected override begin(): unknown {
    // The spec was made with arguments and a protocol that fit the definition.
    const start = this.spec.actor.start as (context: unknown, args: unknown) => unknown;
    this.#incarnation ??= new Incarnation(this);
    return start(this.#incarnation, this.spec.args);
  }

  protected override began(handlers: unknown): void {
    this.install(handlers);
    this.wrap();
    this.phase = 'running';
    if (!this.isHalting) this.release();
  }

  protected override get protocol(): Protocol {
    return this.spec.actor.protocol;
  }

  /** While the actor is being examined, its handlers are called through the recorder. */
  private wrap(): void {
    const recorder = this.#extras?.recorder;
    if (recorder === null || recorder === undefined) return;
    this.divert((deliver) => recorder.around(deliver, this.protocol.kinds));
  }

  private forgetRecords(): void {
    if (this.#extras === null) return;
    this.#extras.forgetRecords?.cancel();
    this.#extras.forgetRecords = null;
    this.#extras.recorder = null;
    this.divert(null);
  }

  /** Extracts the sender's payload from a message body. */
  protected payloadOf(_kind: number, body: unknown): unknown {
    return body;
  }

  protected override halted(): void {
    if (this.isExpected) this.tearDown();
    else this.fail(undefined, 'message');
  }

  protected override crashed(error: unknown, activity: Activity): void {
    this.more.lastError = error;
    this.fail({ error }, activity);
  }

  /** The number of queued messages, including stashed ones. */
  get waiting(): number {
    return this.depth + (this.#extras?.stash?.length ?? 0);
  }

  /** Stashes the current message. @throws SetAside, which the handler must not catch */
  stash(): never {
    if (this.codeInHand === NONE) throw new TypeError(`${this.path}: stash() can be called only in a message handler`);
    if ((this.#extras?.stash?.length ?? 0) >= this.capacity) throw new StashFull(this.path, this.capacity);
    throw SetAside.now;
  }

  protected override setAside(code: number, body: unknown): void {
    (this.more.stash ??= []).push({ code, body });
  }

  /** Puts the stashed messages at the front of the mailbox, in their original order. */
  unstash(): void {
    const stash = this.#extras?.stash;
    if (stash === null || stash === undefined) return;
    this.more.stash = null;
    for (const { code, body } of stash.toReversed()) this.putBack(code, body);
  }

  protected override refuse(code: number, body: unknown, reason: 'full' | 'closed'): void {
    this.kernel.retired.refused++;
    this.recordDeadLetter(code, body, reason);
  }

  /** Handles a crash, or (with `undefined`) a permanent actor that stopped itself. An actor that is already stopping just stops. */
  private fail(failure: { readonly error: unknown } | undefined, activity: Activity): void {
    const code = this.codeInHand;
    const body = this.slotBody;
    const linked = failure === undefined ? [] : (this.#incarnation?.linked ?? []);
    const expected = this.isExpected;
    this.cutOff();
    this.phase = 'failed';
    if (code !== NONE) this.recordDeadLetter(code, body, 'crashed', failure?.error);
    const supervisor = this.parent?.children;
    const verdict: Verdict = expected || supervisor === undefined ? ENDS : supervisor.judge(this, failure !== undefined);
    if (failure !== undefined) this.report(failure.error, activity, verdict, code);
    for (const other of linked) other.takeAlong(this.path, failure?.error);
    if (expected) this.tearDown();
    else supervisor?.carryOut(this, verdict, failure);
  }

  /** Abandons a handler that did not settle within the shutdown timeout. */
  private abandon(): void {
    const code = this.codeInHand;
    const body = this.slotBody;
    this.tearDown();
    if (code !== NONE) this.recordDeadLetter(code, body, 'abandoned');
  }

  private tearDown(): void {
    if (this.#extras !== null) {
      this.#extras.deadline?.cancel();
      this.#extras.deadline = null;
      this.#extras.ordered = false;
    }
    this.cutOff();
    this.phase = 'ending';
    const cleanups = this.#incarnation?.cleanups ?? [];
    this.#incarnation = null;
    if (!this.hasChildren && cleanups.length === 0) this.down();
    else void this.endRest(cleanups);
  }

  private async endRest(cleanups: readonly Cleanup[]): Promise<void> {
    await this.#extras?.supervisor?.stopAll();
    if (cleanups.length > 0 && !(await withinTime(this.kernel.wheel, this.shutdownMs, this.cleanUp(cleanups)))) {
      const error = new Error(`the cleanups of ${this.path} did not end within ${this.shutdownMs} ms`);
      this.report(error, 'cleanup', ENDS);
    }
    this.down();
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
  private down(): void {
    if (this.#extras !== null) this.#extras.supervisor = null;
    this.phase = 'waiting';
    if (this.isClosed) this.finish();
    else this.release();
  }

  private finish(): void {
    this.forgetRecords();
    this.phase = 'stopped';
    // Refs outlive the actor, if only in an outgrown table of a Map, and V8 would promote everything that the arguments reach.
    if (this.spec.args !== undefined) this.spec = { ...this.spec, args: undefined };
    while (this.takeOut()) {
      const { slotCode, slotBody } = this;
      this.letGo();
      this.recordDeadLetter(slotCode, slotBody, 'stopped');
    }
    this.kernel.retired.handled += this.handled;
    this.parent?.children.remove(this);
    const watchers = this.#extras?.watchers;
    if (watchers !== null && watchers !== undefined) {
      const termination: Termination = { path: this.path, ...this.ending };
      for (const watch of watchers) watch.terminated(termination);
      this.more.watchers = null;
    }
    this.release();
  }

  /** Why the actor ends permanently, once it is closed. */
  private get ending(): Ending {
    return this.#extras?.ending ?? BY_ITSELF;
  }

  /** Whether this end was requested, so that the supervisor has nothing to decide. */
  private get isExpected(): boolean {
    return this.isClosed || this.#extras?.ordered === true;
  }

  private cutOff(): void {
    this.#incarnation?.end();
    if (this.#extras !== null) this.#extras.snapshot = null;
    // The stashed messages go to the next incarnation, or become dead letters.
    this.unstash();
    this.disconnect();
  }

  private untilSettled(): Promise<void> {
    return new Promise((resolve) => {
      (this.more.waiters ??= []).push(resolve);
    });
  }

  private release(): void {
    const waiters = this.#extras?.waiters;
    if (waiters === null || waiters === undefined) return;
    this.more.waiters = null;
    for (const waiter of waiters) waiter();
  }

  /** Not a `#` name, because V8 calls such getters through its slow runtime path. */
  private get more(): Extras<Cell> {
    return (this.#extras ??= noExtras());
  }

  private get shutdownMs(): number {
    return this.spec.shutdownMs ?? DEFAULT_SHUTDOWN_MS;
  }

  private recordDeadLetter(code: number, body: unknown, reason: DeadLetterReason, error?: unknown): void {
    const name = this.nameOf(code);
    const letter = { path: this.path, message: name, reason, ...(error === undefined ? {} : { error }) };
    if (code >= 0) this.kernel.deadLetters.add(letter, this.payloadOf(code, body));
    else {
      const pending = body as PendingAsk;
      pending.reject(refusalFor(reason, this.path, name, error));
      this.kernel.deadLetters.add(letter, this.payloadOf(~code, pending.payload));
    }
  }

  private report(error: unknown, activity: Activity, verdict: Verdict, code = NONE): void {
    this.kernel.report({
      path: this.path,
      protocol: this.protocol.name,
      error,
      activity,
      ...(code === NONE ? {} : { message: this.nameOf(code) }),
      ...verdict,
      at: this.kernel.host.clock.wall(),
    });
  }
}
