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
/** So long after somebody looked its messages are recorded. */
const RECORDED_MS = 60_000;
const BY_ITSELF: Ending = { reason: 'stopped' };
/** What becomes of an actor that nobody has to decide about. */
const ENDS: Verdict = { outcome: 'stop', restartsInPeriod: 0 };

/** An actor: its identity and its life. How it takes messages is in `Runner`. */
export class Cell extends Runner {
  readonly parent: Cell | null;
  spec: AnyChildSpec;
  readonly ref: ActorRef;
  /** For its parent's supervisor only: its neighbours in start order. */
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

  /** Put together when asked for: most actors never are. */
  get path(): string {
    const { parent } = this;
    if (parent === null) return '/';
    return parent.parent === null ? `/${this.name}` : `${parent.path}/${this.name}`;
  }

  /** Its id, or the name that it is given when somebody asks for it. */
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

  /** How many wait for its end. */
  get watcherCount(): number {
    return this.#extras?.watchers?.size ?? 0;
  }

  /** How it ended, if it has ended for good. */
  get termination(): Termination | null {
    return this.phase === 'stopped' ? { path: this.path, ...this.ending } : null;
  }

  /** Looks after its children; made with the first one. */
  get children(): Supervisor<Cell> {
    return (this.more.supervisor ??= new Supervisor<Cell>(this));
  }

  get hasChildren(): boolean {
    const supervisor = this.#extras?.supervisor;
    return supervisor !== null && supervisor !== undefined && !supervisor.isEmpty;
  }

  /** Its children's failures are its business, not part of its own end. */
  get isSupervising(): boolean {
    return this.phase === 'running' || this.phase === 'starting';
  }

  /** Its code is on the stack or has not settled yet. */
  get isBusy(): boolean {
    return this.isRunning || (this.isSuspended && (this.phase === 'running' || this.phase === 'starting'));
  }

  /** The message in hand, if any. */
  get inHand(): string | undefined {
    const code = this.codeInHand;
    return code === NONE ? undefined : this.nameOf(code);
  }

  /** The message that its last turn handled, or has in hand still; none when its system lane was last. */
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

  /** For its supervisor. */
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
   * Ends the incarnation: the handler in hand may finish (at most `shutdownMs`), then the children end, then the cleanups run.
   * Messages keep queueing. Settles when nothing of it is left.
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

  /** Ends the actor for good and admits nothing more from now on. Settles when nothing of it is left. */
  stop(ending: Ending): Promise<void> {
    if (!this.isClosed) this.more.ending = ending;
    this.close();
    if (this.phase === 'waiting') this.finish();
    return this.halt();
  }

  /** Starts the next incarnation of a waiting actor. Settles when it runs, or is down again. */
  restart(): Promise<void> {
    this.more.restarts++;
    this.more.restartsAt = null;
    this.phase = 'starting';
    this.beginNext();
    return this.untilSettled();
  }

  /** The normal end by its own wish, after what is in hand. */
  leave(): void {
    if (this.spec.restart !== 'permanent') this.close();
    if (!this.isHalting) this.haltNext();
  }

  /** Its children fail more often than it may restart them: the failure is its own now. */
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

  /** The incarnation there is, or the one whose start is due. */
  get lifeOrNext(): Incarnation | null {
    if (this.phase === 'starting') this.#incarnation ??= new Incarnation(this);
    return this.life;
  }

  /** Whether that is the incarnation there is: an old one is inert. */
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

  /** While somebody looks, its handlers are called by way of the recorder. */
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

  /** What the sender gave, of what a message brings to its handler. */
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

  /** How many messages wait, those that are set aside among them. */
  get waiting(): number {
    return this.depth + (this.#extras?.stash?.length ?? 0);
  }

  /** For the handler in hand. @throws SetAside, which the handler lets pass */
  stash(): never {
    if (this.codeInHand === NONE) throw new TypeError(`${this.path}: only the handler of a message can set it aside`);
    if ((this.#extras?.stash?.length ?? 0) >= this.capacity) throw new StashFull(this.path, this.capacity);
    throw SetAside.now;
  }

  protected override setAside(code: number, body: unknown): void {
    (this.more.stash ??= []).push({ code, body });
  }

  /** Those that were set aside come next, in their old order. */
  unstash(): void {
    const stash = this.#extras?.stash;
    if (stash === null || stash === undefined) return;
    this.more.stash = null;
    for (const { code, body } of stash.toReversed()) this.putBack(code, body);
  }

  protected override refuse(code: number, body: unknown, reason: 'full' | 'closed'): void {
    this.kernel.retired.refused++;
    this.bury(code, body, reason);
  }

  /** It crashed, or is permanent and ended by itself (no failure). One that is to end anyway just ends. */
  private fail(failure: { readonly error: unknown } | undefined, activity: Activity): void {
    const code = this.codeInHand;
    const body = this.slotBody;
    const linked = failure === undefined ? [] : (this.#incarnation?.linked ?? []);
    const expected = this.isExpected;
    this.cutOff();
    this.phase = 'failed';
    if (code !== NONE) this.bury(code, body, 'crashed', failure?.error);
    const supervisor = this.parent?.children;
    const verdict: Verdict = expected || supervisor === undefined ? ENDS : supervisor.judge(this, failure !== undefined);
    if (failure !== undefined) this.report(failure.error, activity, verdict, code);
    for (const other of linked) other.takeAlong(this.path, failure?.error);
    if (expected) this.tearDown();
    else supervisor?.carryOut(this, verdict, failure);
  }

  /** The handler in hand did not settle in time for the end. */
  private abandon(): void {
    const code = this.codeInHand;
    const body = this.slotBody;
    this.tearDown();
    if (code !== NONE) this.bury(code, body, 'abandoned');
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

  /** Nothing of the incarnation is left. */
  private down(): void {
    if (this.#extras !== null) this.#extras.supervisor = null;
    this.phase = 'waiting';
    if (this.isClosed) this.finish();
    else this.release();
  }

  private finish(): void {
    this.forgetRecords();
    this.phase = 'stopped';
    // Its ref outlives it, if only in a table that a Map has outgrown: V8 would move all that its arguments reach to the old space.
    if (this.spec.args !== undefined) this.spec = { ...this.spec, args: undefined };
    while (this.takeOut()) {
      const { slotCode, slotBody } = this;
      this.letGo();
      this.bury(slotCode, slotBody, 'stopped');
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

  /** Why it ends, if it is closed: it ends for good then. */
  private get ending(): Ending {
    return this.#extras?.ending ?? BY_ITSELF;
  }

  /** Its supervisor does not have to decide about this end: somebody has. */
  private get isExpected(): boolean {
    return this.isClosed || this.#extras?.ordered === true;
  }

  private cutOff(): void {
    this.#incarnation?.end();
    if (this.#extras !== null) this.#extras.snapshot = null;
    // The next incarnation gets them, or the dead letters.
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

  /** V8 calls a getter with a `#` name by way of its runtime, which is slow. */
  private get more(): Extras<Cell> {
    return (this.#extras ??= noExtras());
  }

  private get shutdownMs(): number {
    return this.spec.shutdownMs ?? DEFAULT_SHUTDOWN_MS;
  }

  private bury(code: number, body: unknown, reason: DeadLetterReason, error?: unknown): void {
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
