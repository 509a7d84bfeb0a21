import { createHash } from 'node:crypto';

import { failedKey, MAX_OPEN_ASKS, MAX_TURN_BYTES, MAX_TURN_EFFECTS, storedKey } from '#contract/deployments/limits.ts';
import type { Delivery, Outcome, Progress, Request, Send, Step, StepRequest, Turn } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { askAfterTell } from '#runtime/cluster/ask-graph.ts';

import { computeStep, type RunningHandler } from './entity-context.ts';
import { repeatedStep } from './entity-rules.ts';
import { crashOf, errorOfAsk, errorOfRefusal, outcomeOfStep, thrownOf } from './failures.ts';
import { HandledFailures } from './handled-failures.ts';
import { decodeValue } from './message-values.ts';
import { leavesWork } from './pending-work.ts';
import { type InOrder, ResultOrder } from './result-order.ts';
import { isSameOutput } from './schema-output.ts';
import { type Audience, TurnParts } from './turn-parts.ts';

const OUTPUT_KEY = '\noutput';
const FORCE = '`corpgrid deployments retry NAME NUMBER --force`';

/** An entity's own refusal has `thrown`. */
const isNoResult = (outcome: Outcome): boolean => outcome.type === 'refusal' && outcome.code === 'NO_RESULT' && !outcome.thrown;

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
  /** Resolves if the turn fails outside its handler. */
  readonly failure: Promise<{ readonly error: unknown }>;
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
  readonly #steps = new Map<string, Promise<unknown>>();
  readonly #requests: Request[] = [];
  readonly #stepRequests: StepRequest[] = [];
  readonly #reused: string[] = [];
  readonly #failures = new HandledFailures();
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
  #stateDigest: string | undefined;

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
    this.#order = new ResultOrder({ scheduler: host.scheduler, hasPendingWork, onPause, fail: (error) => this.fail(error) });
    if (this.#isForced) this.#order.load('');
    const token = Symbol('turn');
    this.#isWarm = (ask) => {
      if (!firstAskers.has(ask)) firstAskers.set(ask, token);
      return firstAskers.get(ask) !== token;
    };
    this.failure = new Promise((resolve) => void (this.fail = (error) => resolve({ error })));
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

  /** After a crash, the keys of the failed asks and steps that its retry runs again. */
  get rethrown(): string[] {
    return this.#crashedWith === undefined ? [] : this.#failures.keysIn(this.#crashedWith.error);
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
    if (this.#crashedWith !== undefined) throw new Error('the turn has crashed');
    const { isStarting } = this;
    const key = this.#keyOf(`${isStarting ? '\nstart\n' : ''}${send.kind}\n${send.id}\n${send.message}\n${digest}`);
    this.#reserveRequest(send.payload.length);
    const inOrder = this.#begin(key, `the ask of ${target} '${send.message}'`);
    this.#failures.followed(this.#failures.count, 'byEffect');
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
    const request: Request = { ...send, key, ...(!isStarting && { byPayload: true }), ...(isWarm && { isWarm }) };
    const outcome = await this.#request(key, send.payload.length, () => this.#requests.push(request), inOrder);
    timer.cancel();
    this.#restarts.delete(key);
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    const error = errorOfAsk(target, send.message, outcome);
    // A withdrawn ask was never sent, and an entity's lasting refusal is stored already.
    const isLost =
      outcome.type !== 'refusal' ||
      outcome.isTransient ||
      (outcome.thrown === undefined && ['MAILBOX_FULL', 'ASK_CYCLE', 'ASK_TIMEOUT'].includes(outcome.code));
    if (isLost && !isStarting) this.#failures.add(failedKey(key), error, outcome);
    throw error;
  }

  /**
   * Resolves to a copy of the stored result, so that the first run of the turn sees the same value as a later one.
   *
   * @param inputs see `inputsOf`
   */
  async once(name: string, compute: () => unknown, inputs: string | undefined): Promise<unknown> {
    if (this.#steps.has(name)) throw repeatedStep(name);
    const result = this.#runStep(name, compute, inputs);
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

  takeHistory(): Pick<Turn, 'history'> {
    const history = this.#order.takeHistory();
    return history === '' ? {} : { history };
  }

  takeRequests(): Pick<NonNullable<Progress['open']>, 'requests' | 'reused' | 'withdrawn' | 'steps' | 'history'> {
    const requests = this.#requests.splice(0);
    const steps = this.#stepRequests.splice(0);
    const reused = this.#reused.splice(0);
    const withdrawn = this.#withdrawn.splice(0);
    for (const { payload } of requests) this.bytes -= payload.length;
    for (const { outcome } of steps) this.bytes -= outcome?.type === 'reply' ? outcome.value.length : 0;
    for (const resume of this.#onReport.splice(0)) resume();
    return {
      requests,
      ...(reused.length > 0 && { reused }),
      ...(withdrawn.length > 0 && { withdrawn }),
      ...(steps.length > 0 && { steps }),
      ...this.takeHistory(),
    };
  }

  /** Stores what has led to an ask or a step, before that takes effect. */
  #begin(key: string, name: string): InOrder {
    // The asks and steps of `start` are not compared between tries.
    const inOrder = this.isStarting ? () => Promise.resolve() : this.#order.begin(key, name, () => this.#held.has(key));
    if (this.#crashedWith !== undefined) return inOrder;
    if (this.output !== undefined && !this.isStarting) void this.#storeOutput(this.output);
    this.#order.keepEvents();
    this.#stepRequests.push(...this.#failures.take());
    return inOrder;
  }

  async #storeOutput(value: string): Promise<void> {
    this.output = undefined;
    this.bytes += value.length;
    const request = { key: OUTPUT_KEY, step: 'output', outcome: { type: 'reply', value }, ofStart: true } as const;
    const stored = await this.#request(storedKey(OUTPUT_KEY), value.length, () => this.#stepRequests.push(request));
    if (this.#isForced || stored.type !== 'reply' || isSameOutput(stored.value, value)) return;
    const fix = `compute times and random values in \`entity.once\`, or accept the difference with ${FORCE}`;
    this.#abort(`the schema's output differs from that of an earlier try, and was not restored: ${fix}`);
  }

  async #runStep(step: string, compute: () => unknown, inputs: string | undefined): Promise<unknown> {
    const key = this.#keyOf(`\nstep\n${step}`);
    this.#reserveRequest(0);
    const inOrder = this.#begin(key, `the step '${step}'`);
    const failuresBefore = this.#failures.count;
    let outcome: Outcome;
    try {
      outcome = await this.#outcomeOfStep({ key, step, ...(this.isStarting && { ofStart: true }) }, compute, inputs, inOrder);
    } catch (error) {
      this.#failures.followed(failuresBefore, 'byFailure');
      await inOrder();
      this.#failures.add(key, error, { ...crashOf(error), stack: '', ...thrownOf(error) });
      throw error;
    }
    this.#failures.followed(failuresBefore, outcome.type === 'crash' ? 'byFailure' : 'byEffect');
    if (outcome.type === 'reply') {
      const isCurrent = outcome.state === this.#digestOfState() || (inputs !== undefined && outcome.inputs === inputs);
      if (isCurrent || this.#isForced) return decodeValue(outcome.value);
      const fix = `discard the message, or use the step's result anyway with ${FORCE}`;
      throw this.#abort(`the step '${step}' may depend on a state that other turns have changed since: ${fix}`);
    }
    if (outcome.type !== 'crash') throw Object.assign(new TypeError(outcome.message), { path: outcome.path });
    const error = decodeValue(outcome.thrown ?? '') ?? new Error(outcome.message);
    this.#failures.add(key, error, outcome);
    throw error;
  }

  /** Resolves to the stored outcome, and computes it first if there is none. */
  async #outcomeOfStep(
    request: StepRequest & { step: string },
    compute: () => unknown,
    inputs: string | undefined,
    inOrder: InOrder,
  ): Promise<Outcome> {
    const { key, step } = request;
    const known = await this.#request(key, 0, () => this.#stepRequests.push({ key, step }), inOrder);
    if (known.type !== 'refusal') return known;
    if (this.#crashedWith !== undefined) throw new Error('the turn has crashed');
    const encoded = outcomeOfStep(step, await computeStep(step, compute));
    const outcome = encoded.type === 'reply' ? { ...encoded, state: this.#digestOfState(), ...(inputs && { inputs }) } : encoded;
    const bytes = outcome.type === 'reply' ? outcome.value.length : 0;
    // The step has taken effect, so its result waits for room instead of failing.
    while (this.bytes + bytes > MAX_TURN_BYTES && this.#stepRequests.length > 0)
      await new Promise<void>((resolve) => void this.#onReport.push(resolve));
    this.bytes += bytes;
    return this.#request(storedKey(key), bytes, () => this.#stepRequests.push({ ...request, outcome }), inOrder);
  }

  /** Crashes the turn at once. The handler must not take the error for the failure of an ask or a step, and compensate it. */
  #abort(message: string): Error {
    const error = new Error(message);
    this.#crashedWith ??= { error };
    this.fail(error);
    return error;
  }

  #digestOfState(): string {
    return (this.#stateDigest ??= createHash('sha256')
      .update(this.#committed ?? '')
      .digest('base64url'));
  }

  #keyOf(name: string): string {
    const count = (this.#counts.get(name) ?? 0) + 1;
    this.#counts.set(name, count);
    return `${name}\n${count}`;
  }

  /** Resolves to the answer with this key. `send` is called unless an earlier run of the turn has received it. */
  #request(key: string, reservedBytes: number, send: () => void, inOrder?: InOrder): Promise<Outcome> {
    return new Promise((resolve) => {
      const settle = (outcome: Outcome): void =>
        resolve(inOrder === undefined || isNoResult(outcome) ? outcome : inOrder().then(() => outcome));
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
