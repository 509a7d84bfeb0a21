import { failedKey, FORCE, MAX_OPEN_ASKS, MAX_TURN_BYTES, MAX_TURN_EFFECTS, storedKey } from '#contract/deployments/limits.ts';
import type { Delivery, Outcome, Progress, Request, Send, Step, StepRequest, Turn } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { askAfterTell } from '#runtime/cluster/ask-graph.ts';

import type { RunningHandler } from './entity-context.ts';
import { repeatedStep } from './entity-rules.ts';
import { errorOfAsk, errorOfRefusal, truncated } from './failures.ts';
import { type Attempt, HandledOutcomes } from './handled-outcomes.ts';
import { decodeValue } from './message-values.ts';
import { leavesWork } from './pending-work.ts';
import { type OrderedRequest, ResultOrder } from './result-order.ts';
import { isSameOutput } from './schema-output.ts';
import type { StepInputs } from './step-inputs.ts';
import { type Audience, TurnParts } from './turn-parts.ts';
import { TurnSteps } from './turn-steps.ts';

const MAX_KEYS = 10 * MAX_OPEN_ASKS;
const OUTPUT_KEY = '\noutput';

/** The asks and steps of `start` are not compared between tries. */
const UNORDERED: OrderedRequest = {
  hasFailedBefore: () => true,
  inOrder: () => Promise.resolve(),
  computes: () => () => false,
  failed() {},
  wasRead() {},
  keyedBefore: () => undefined,
};

export interface TurnHost {
  readonly host: Host;
  /** A turn has ended, has made a request, or has a new part. */
  readonly progressed: () => void;
  /** Whether the user's code in this worker waits for a timer, a socket or the like. */
  readonly hasPendingWork: () => boolean;
  /** By kind and message: a token of the first turn in this worker that has made such an ask. */
  readonly firstAskers: Map<string, symbol>;
}

/** What an entity has done in its current turn. Only its asks, steps and yielded values leave the worker before the turn has ended. */
export class OpenTurn {
  readonly id: string;
  readonly audience: Audience;
  state: Uint8Array | undefined;
  isDeleted = false;
  hasUsedId = false;
  /** The entity's `start` is running, whose asks depend on when the entity was last stopped. */
  isStarting = false;
  /** The record of the schema's output, until the first ask or step stores it. */
  output: string | undefined;
  /** A promise that the handler got from the entity may have been rejected. */
  mayHaveRejected = false;
  readonly parts: TurnParts;
  readonly tells: Send[] = [];
  readonly timers = new Map<string, Turn['timers'][number]>();
  /** The size of the tells and requests that the worker holds. */
  bytes = 0;
  /** Ends the turn from outside its handler. Whoever runs the turn sets it. */
  fail: (error: unknown) => void = () => {};
  readonly #host: Host;
  readonly #committed: Uint8Array | null;
  readonly #isForced: boolean;
  readonly #onRequest: () => void;
  readonly #order: ResultOrder;
  readonly #isWarm: (ask: string) => boolean;
  readonly #answers = new Map<string, Outcome>();
  readonly #awaited = new Map<string, (outcome: Outcome) => void>();
  /** How often the turn has made each ask, and begun each step. */
  readonly #counts = new Map<string, number>();
  /** By entity, message and payload: the key of a crashed ask. An equal one continues from the steps of its turn. */
  readonly #crashedAsks = new Map<string, string>();
  readonly #steps = new Map<string, Promise<unknown>>();
  readonly #requests: Request[] = [];
  #stepRequests: StepRequest[] = [];
  /** The handled failures that a crash has kept from being stored. */
  readonly #unstored = new Set<string>();
  readonly #reused: string[] = [];
  readonly #outcomes = new HandledOutcomes();
  readonly #withdrawn: string[] = [];
  /** For each open ask, the function that starts its time limit again. */
  readonly #restarts = new Map<string, () => void>();
  #held = new Map<string, Outcome | null>();
  /** The turn has made no ask since the report from which `#held` follows. Another ask may release them. */
  #isHeldCurrent = false;
  #onAnswered: (() => void) | undefined;
  /** Only known for an entity's ask: see `leavesWork`. */
  #leavesWork: Promise<boolean> | undefined;
  #hasWaited = false;
  /** Resumes the steps whose results wait for room in a report. */
  readonly #onReport: (() => void)[] = [];
  #crashedWith: { readonly error: unknown } | undefined;
  #isOver = false;
  #runner: TurnSteps | undefined;

  /** @param committed the state with which the turn begins */
  constructor(
    { host, progressed, hasPendingWork, firstAskers }: TurnHost,
    audience: Audience,
    { turnId, isForced }: Pick<Delivery, 'turnId' | 'isForced'>,
    committed: Uint8Array | null,
  ) {
    this.#committed = committed;
    this.#isForced = isForced === true;
    this.id = turnId;
    this.audience = audience;
    this.parts = new TurnParts(audience, progressed);
    this.#host = host;
    this.#onRequest = progressed;
    const onPause = (): void => {
      this.#onAnswered?.();
      progressed();
    };
    this.#order = new ResultOrder({
      scheduler: host.scheduler,
      hasPendingWork,
      onPause,
      fail: (error) => this.fail(error),
    });
    if (this.#isForced) this.#order.load('');
    const token = Symbol('turn');
    this.#isWarm = (ask) => {
      if (!firstAskers.has(ask)) firstAskers.set(ask, token);
      return firstAskers.get(ask) !== token;
    };
  }

  /** Whether the turn waits for the answer to a request. */
  get waits(): boolean {
    return this.#awaited.size > 0 && !this.#order.isDelivering;
  }

  /** Whether the coordinator holds all requests of this turn, and at least one. */
  get isHeld(): boolean {
    return this.waits && this.#isHeldCurrent && this.#order.isIdle && this.#awaitsOnlyHeld;
  }

  get #awaitsOnlyHeld(): boolean {
    return [...this.#awaited.keys()].every((key) => this.#held.has(key));
  }

  /** Whether the turn has begun an ask or a step. */
  get hasRequests(): boolean {
    return this.#counts.size > 0;
  }

  get hasEffects(): boolean {
    return this.hasRequests || this.state !== undefined || this.isDeleted || this.tells.length + this.timers.size > 0;
  }

  /** What the retry of this turn needs to know of its crash. */
  afterCrash(crash: Extract<Outcome, { type: 'crash' }>): Pick<Turn, 'outcome' | 'rethrown' | 'unusedReads' | 'hasUsedId' | 'history'> {
    const { rethrown, unusedReads, replayed } = this.#outcomes.afterCrash(this.#crashedWith?.error, this.#isForced, this.#unstored);
    const history = this.#order.historyAfterCrash();
    const note = this.#isForced
      ? `the next try runs ${replayed} again`
      : `a retry gets the same failure of ${replayed}, because the turn has gone on from it. Unless the turn has undone earlier work since, as with a refund, \`--force\` or an \`AggregateError\` may discard that failure`;
    return {
      outcome: replayed === undefined ? crash : { ...crash, message: truncated(`${crash.message} (${note})`) },
      ...(rethrown.length > 0 && { rethrown: rethrown.slice(-MAX_KEYS) }),
      ...(this.hasUsedId && { hasUsedId: true }),
      ...(unusedReads.length > 0 && { unusedReads: unusedReads.slice(-MAX_KEYS) }),
      ...(history !== '' && { history }),
    };
  }

  beginHandler(): RunningHandler {
    const handler: RunningHandler = {
      hasResources: false,
      beginTimer: (...args) => (this.#isOver ? undefined : this.#order.beginTimer(...args)),
    };
    if (this.audience === 'entity') this.#leavesWork = leavesWork(handler).finally(() => (this.#hasWaited = true));
    return handler;
  }

  /** Whether the handler has changed nothing and begun nothing. Call it as soon as it has replied. */
  async isRead(): Promise<boolean> {
    return !this.#hasWaited && !this.hasEffects && (await this.#leavesWork) === false && !this.hasEffects;
  }

  /** The record of the schema's output that an earlier try has stored. */
  async storedOutput(): Promise<string | undefined> {
    const stored = await this.#request(OUTPUT_KEY, 0, () => this.#stepRequests.push({ key: OUTPUT_KEY, step: 'output' }));
    return stored.type === 'reply' ? stored.value : undefined;
  }

  /** Why the turn cannot continue: an ask is held as a possibly changed one, or a result waits for an earlier one. */
  get obstacle(): Error | undefined {
    const outcome = [...this.#held.values()].find((one) => one?.type === 'refusal');
    return outcome === undefined ? this.#order.obstacle : errorOfRefusal(outcome);
  }

  /** The time for which an ask is held does not count against its time limit. */
  hold(held: Step['held'] = []): void {
    for (const key of this.#held.keys()) this.#restarts.get(key)?.();
    this.#held = new Map(held);
    this.#isHeldCurrent = this.#requests.length + this.#reused.length === 0;
  }

  /** Fails the held asks that have an error, because the turn cannot repeat the earlier ones any more. Call it only if `isHeld`. */
  withdrawHeld(): void {
    const failed = [...this.#held].flatMap(([key, error]) => (error === null ? [] : [[key, error] as const]));
    this.#withdrawn.push(...failed.map(([key]) => key));
    this.hold([]);
    this.#settle(failed);
  }

  tell(send: Send): void {
    this.#reserveEffect(send.payload.length);
    this.tells.push(send);
  }

  setTimer(name: string, inMs: number | null, repeat = false): void {
    if (!this.timers.has(name)) this.#reserveEffect(0);
    this.timers.set(name, { name, inMs, ...(repeat && { repeat }) });
  }

  delete(): void {
    this.isDeleted = true;
    this.state = undefined;
    this.timers.clear();
  }

  /**
   * @param digest identifies the payload
   * @throws if this turn has sent a tell to the same entity, which the ask would overtake
   */
  async ask(send: Send, digest: string, timeoutMs: number): Promise<unknown> {
    const target = `${send.kind}/${send.id}`;
    if (this.tells.some(({ kind, id }) => kind === send.kind && id === send.id)) throw askAfterTell(target, send.message);
    const timeoutRefusal = {
      type: 'refusal',
      code: 'ASK_TIMEOUT',
      message: `${target} did not answer '${send.message}' within ${timeoutMs} ms`,
    } as const;
    if (!(timeoutMs > 0)) throw new Refusal(timeoutRefusal.code, timeoutRefusal.message);
    const { isStarting } = this;
    const name = `${isStarting ? '\nstart\n' : ''}${send.kind}\n${send.id}\n${send.message}\n${digest}`;
    const key = this.#keyOf(name);
    const continues = this.#crashedAsks.get(name);
    this.#crashedAsks.delete(name);
    this.#reserveRequest(send.payload.length);
    const { ordered, attempt } = this.#begin(key, `the ask of ${target} '${send.message}'`);
    this.#isHeldCurrent = false;
    const startTimer = () =>
      this.#host.scheduler.after(timeoutMs, () => {
        if (!this.#held.has(key) && this.#awaited.has(key)) this.#settle([[key, timeoutRefusal]]);
      });
    let timer = startTimer();
    this.#restarts.set(key, () => {
      timer.cancel();
      timer = startTimer();
    });
    const isWarm = this.#isWarm(`${send.kind}\n${send.message}`);
    const handled = this.#answers.get(failedKey(key));
    if (handled !== undefined) this.#answers.set(key, handled);
    const request: Request = {
      ...send,
      key,
      ...(!isStarting && { byPayload: true }),
      ...(isWarm && { isWarm }),
      ...(continues && { continues }),
    };
    const outcome = await this.#request(key, send.payload.length, () => this.#requests.push(request), ordered);
    timer.cancel();
    this.#restarts.delete(key);
    if ('isRead' in outcome) {
      this.#outcomes.read(attempt, key);
      ordered.wasRead();
    }
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    const error = errorOfAsk(target, send.message, outcome);
    // A withdrawn ask was never sent, and an entity's lasting refusal is stored already.
    const isLost =
      outcome.type !== 'refusal' ||
      outcome.isTransient ||
      (outcome.thrown === undefined && ['MAILBOX_FULL', 'ASK_CYCLE', 'ASK_TIMEOUT'].includes(outcome.code));
    if (isLost && !isStarting) this.#outcomes.failed(attempt, failedKey(key), error, outcome);
    if (isLost && !(outcome.type === 'refusal' && outcome.code === timeoutRefusal.code)) {
      attempt.ended = 'failed';
      ordered.failed();
    }
    if (outcome.type === 'crash' && !isStarting) this.#crashedAsks.set(name, continues ?? key);
    throw error;
  }

  /**
   * Resolves to a copy of the stored result, so that the first run of the turn sees the same value as a later one.
   *
   * @param inputs reads the current inputs of `compute`
   */
  async once(name: string, compute: () => unknown, inputs: () => StepInputs): Promise<unknown> {
    if (this.#steps.has(name)) throw repeatedStep(name);
    const result = (this.#runner ??= this.#newRunner()).run(name, compute, inputs);
    this.#steps.set(name, result);
    try {
      return await result;
    } catch (error) {
      this.#steps.delete(name);
      throw error;
    }
  }

  /** Settles the turn's asks. A repeated turn also gets the answers of its earlier run, which are kept until it asks again. */
  answer(answers: Step['answers'], history = ''): void {
    if (answers.length > 0) this.#order.load(history);
    this.#settle(answers);
  }

  #settle(answers: Step['answers']): void {
    for (const [key, outcome] of answers) {
      const settle = this.#awaited.get(key);
      this.#awaited.delete(key);
      if (settle === undefined) this.#answers.set(key, outcome);
      else settle(outcome);
    }
    this.#onAnswered?.();
  }

  /** After a crash, resolves when the steps that have begun are stored or have failed, so that a retry does not repeat one that could end. */
  async finishSteps(thrown: unknown): Promise<void> {
    this.#crashedWith = { error: thrown };
    // A pool of promises begins its next ask just before the crash. Unsent, that does not make the failure before it final.
    for (const { key } of this.#requests.splice(0)) this.#awaited.delete(key);
    for (const { key, step } of this.#stepRequests) if (step === undefined) this.#unstored.add(key);
    this.#stepRequests = this.#stepRequests.filter(({ step }) => step !== undefined);
    this.#order.close();
    await Promise.allSettled(this.#steps.values());
  }

  /** Resolves when all asks and steps of the turn have ended, including those that its handler did not await. */
  async answered(): Promise<void> {
    this.#order.finish();
    const isBusy = (): boolean => this.#awaited.size > 0 || this.#order.hasOpenRequests || !this.#order.isIdle;
    for (let ended = 0; isBusy() || ended !== this.#steps.size;) {
      ended = this.#steps.size;
      await Promise.allSettled(this.#steps.values());
      if (isBusy()) await new Promise<void>((resolve) => void (this.#onAnswered = resolve));
      this.mayHaveRejected = true;
    }
    // Node reports a rejection that nothing handles only after the microtasks, and it must crash this turn.
    if (this.mayHaveRejected) await new Promise<void>((resolve) => this.#host.scheduler.yieldThen(resolve));
  }

  end(): void {
    this.#isOver = true;
    this.#order.close();
  }

  takeRequests(): Pick<NonNullable<Progress['open']>, 'requests' | 'reused' | 'withdrawn' | 'steps' | 'history'> {
    const requests = this.#requests.splice(0);
    const steps = this.#stepRequests.splice(0);
    const reused = this.#reused.splice(0);
    const withdrawn = this.#withdrawn.splice(0);
    const history = this.#order.history.take(false);
    for (const { payload } of requests) this.bytes -= payload.length;
    for (const { outcome } of steps) this.bytes -= outcome?.type === 'reply' ? outcome.value.length : 0;
    for (const resume of this.#onReport.splice(0)) resume();
    return {
      requests,
      ...(reused.length > 0 && { reused }),
      ...(withdrawn.length > 0 && { withdrawn }),
      ...(steps.length > 0 && { steps }),
      ...(history !== '' && { history }),
    };
  }

  /** Stores what has led to an ask or a step, before that takes effect. */
  #begin(key: string, name: string): { readonly ordered: OrderedRequest; readonly attempt: Attempt } {
    if (this.#crashedWith !== undefined) throw new Error('the turn has crashed');
    const ordered = this.isStarting ? UNORDERED : this.#order.begin(key, name, () => this.#held.has(key));
    if (ordered === undefined) throw this.#differs(name);
    if (this.output !== undefined && !this.isStarting) void this.#storeOutput(this.output);
    this.#stepRequests.push(...this.#outcomes.take());
    return { ordered, attempt: this.#outcomes.begin(name) };
  }

  /** Ends a tentative try. */
  #differs(name: string): Error {
    this.#order.history.rejectTentative();
    return this.#abort(`without the timeouts of its earlier tries, the turn differs from them at ${name}: the next try repeats those`);
  }

  async #storeOutput(value: string): Promise<void> {
    this.output = undefined;
    this.bytes += value.length;
    const request = { key: OUTPUT_KEY, step: 'output', outcome: { type: 'reply', value }, ofStart: true } as const;
    const stored = await this.#request(storedKey(OUTPUT_KEY), value.length, () => this.#stepRequests.push(request));
    if (this.#isForced || stored.type !== 'reply' || isSameOutput(stored.value, value)) return;
    const fix = `compute times and random values in \`entity.once\`, or ${FORCE}`;
    this.#abort(`the schema's output differs from that of an earlier try, and was not restored: ${fix}`);
  }

  #newRunner(): TurnSteps {
    return new TurnSteps({
      committed: this.#committed,
      isForced: this.#isForced,
      outcomes: this.#outcomes,
      begin: (step) => {
        const key = this.#keyOf(`\nstep\n${step}`);
        this.#reserveRequest(0);
        return { request: { key, step, ...(this.isStarting && { ofStart: true }) }, ...this.#begin(key, `the step '${step}'`) };
      },
      lookUp: (request) => this.#request(request.key, 0, () => this.#stepRequests.push(request)),
      store: (...args) => this.#store(...args),
      hasCrashed: () => this.#crashedWith !== undefined,
      hasUsedId: () => this.hasUsedId,
      noteDifference: (name) => {
        if (this.#order.history.isTentative) throw this.#differs(name);
      },
      abort: (message) => this.#abort(message),
    });
  }

  async #store(request: StepRequest, outcome: Outcome, ordered: OrderedRequest): Promise<Outcome> {
    const bytes = outcome.type === 'reply' ? outcome.value.length : 0;
    // The step has taken effect, so its result waits for room instead of failing.
    while (this.bytes + bytes > MAX_TURN_BYTES && this.#stepRequests.length > 0)
      await new Promise<void>((resolve) => void this.#onReport.push(resolve));
    this.bytes += bytes;
    return this.#request(storedKey(request.key), bytes, () => this.#stepRequests.push({ ...request, outcome }), ordered);
  }

  /** Crashes the turn at once. The handler must not take the error for the failure of an ask or a step, and compensate it. */
  #abort(message: string): Error {
    const error = new Error(message);
    this.#crashedWith ??= { error };
    this.fail(error);
    return error;
  }

  #keyOf(name: string): string {
    const count = (this.#counts.get(name) ?? 0) + 1;
    this.#counts.set(name, count);
    return `${name}\n${count}`;
  }

  /** Resolves to the answer with this key. `send` is called unless an earlier run of the turn has received it. */
  #request(key: string, reservedBytes: number, send: () => void, ordered?: OrderedRequest): Promise<Outcome> {
    return new Promise((resolve) => {
      const settle = (outcome: Outcome): void => resolve(ordered?.inOrder().then(() => outcome) ?? outcome);
      const known = this.#answers.get(key);
      if (known !== undefined) {
        this.bytes -= reservedBytes;
        this.#reused.push(key);
        return settle(known);
      }
      this.#awaited.set(key, settle);
      send();
      this.#onRequest();
    });
  }

  #reserveRequest(bytes: number): void {
    const open = this.#awaited.size - Number(this.#awaited.has(storedKey(OUTPUT_KEY)));
    if (open >= MAX_OPEN_ASKS) throw new RangeError(`a turn has at most ${MAX_OPEN_ASKS} open asks and steps`);
    this.#reserveEffect(bytes);
  }

  #reserveEffect(bytes: number): void {
    if (this.tells.length + this.timers.size + this.#requests.length >= MAX_TURN_EFFECTS || this.bytes + bytes > MAX_TURN_BYTES) {
      const limit = `${MAX_TURN_EFFECTS} messages and timers, with ${MAX_TURN_BYTES / 1024 / 1024} MiB of payloads`;
      throw new RangeError(`a turn has at most ${limit}: continue in another turn, with a tell to the entity itself`);
    }
    this.bytes += bytes;
  }
}
