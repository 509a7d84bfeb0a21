import { MAX_OPEN_ASKS, MAX_TURN_BYTES, MAX_TURN_EFFECTS, storedKey } from '#contract/deployments/limits.ts';
import type { Delivery, Outcome, Progress, Request, Send, Step, StepRequest, Turn } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { askAfterTell } from '#runtime/cluster/ask-graph.ts';

import { computeStep } from './entity-context.ts';
import { repeatedStep } from './entity-rules.ts';
import { digestOf, fromClone } from './exact-values.ts';
import { crashOf, errorOfAsk, errorOfRefusal, outcomeOfStep, thrownOf } from './failures.ts';
import { HandledFailures } from './handled-failures.ts';
import { decodeValue, encodeValue } from './message-values.ts';
import { ResultOrder } from './result-order.ts';
import type { Defaults } from './schema-defaults.ts';
import { type Audience, TurnParts } from './turn-parts.ts';

const DEFAULTS_KEY = '\ndefaults';

export interface TurnHost {
  readonly host: Host;
  /** A turn has ended, has made a request, or has a new part. */
  readonly progressed: () => void;
  /** Whether the user's code in this worker waits for a timer, a socket or the like. */
  readonly hasPendingWork: () => boolean;
}

/** What an entity has done in its current turn. Only its asks, steps and yielded values leave the worker before the turn has ended. */
export class OpenTurn {
  readonly id: string;
  readonly audience: Audience;
  state: Uint8Array | undefined;
  isDeleted = false;
  /** The entity's `start` is running, whose asks depend on when the entity was last stopped. */
  isStarting = false;
  /** The entity was running before this turn. */
  isWarm = false;
  /** The results of its further steps may depend on the state. */
  hasReadState = false;
  /** The handler has waited for more than promises, such as for a request to an outside service. Only known for an entity's ask. */
  hasWaited = false;
  /** After a crash, the keys of the asks and steps whose failures have caused it. */
  rethrown: string[] | null = null;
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
  readonly #timedOut = new Set<string>();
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
  /** The defaults that the handler has got, until they are stored. */
  #defaults: Defaults | undefined;
  #checkOfDefaults: Promise<void> | undefined;
  #stateDigest: string | undefined;

  /** @param committed the state with which the turn begins */
  constructor(
    { host, progressed, hasPendingWork }: TurnHost,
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
    this.#order = new ResultOrder(
      host.scheduler,
      () => this.#awaitsOnlyHeld && !hasPendingWork(),
      () => {
        this.#onAnswered?.();
        progressed();
      },
    );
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

  /** Call it when the handler begins. A tick that a microtask queues runs after all microtasks, and before any I/O. */
  watchForWait(): void {
    if (this.audience === 'entity') queueMicrotask(() => process.nextTick(() => void (this.hasWaited = true)));
  }

  /** They are stored before the first ask or step at the latest. */
  setDefaults(defaults: Defaults): void {
    this.#defaults = defaults;
  }

  /** Stores the defaults, and resolves to them or to those of an earlier try. Defaults above the size limit of a reply are not stored. */
  async storedDefaults(): Promise<Defaults> {
    const defaults = this.#defaults ?? { parts: [] };
    this.#defaults = undefined;
    let value: string;
    try {
      value = encodeValue(defaults, 'payload');
    } catch {
      return defaults;
    }
    this.#reserveRequest(value.length);
    const request = { key: DEFAULTS_KEY, step: 'defaults', outcome: { type: 'reply', value }, ofStart: true } as const;
    const stored = await this.#request(storedKey(DEFAULTS_KEY), value.length, () => this.#stepRequests.push(request));
    return stored.type === 'reply' && stored.value !== value ? (decodeValue(stored.value) as Defaults) : defaults;
  }

  /** The error of the first ask that is held as a possibly changed one. */
  get heldError(): Refusal | undefined {
    const outcome = [...this.#held.values()].find((one) => one?.type === 'refusal');
    return outcome && errorOfRefusal(outcome);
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
    this.answer(failed);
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
    const key = this.#keyOf(`${isStarting ? '\nstart\n' : ''}${send.kind}\n${send.id}\n${send.message}\n${digest}`);
    if (this.#defaults ?? this.#checkOfDefaults) await this.#checkDefaults();
    this.#reserveRequest(send.payload.length);
    this.#stepRequests.push(...this.#failures.take(this.#failures.count));
    this.#isHeldCurrent = false;
    const startTimer = () =>
      this.#host.scheduler.after(timeoutMs, () => {
        if (this.#held.has(key) || !this.#awaited.has(key)) return;
        this.answer([[key, timeoutRefusal]]);
        this.#timedOut.add(key);
      });
    let timer = startTimer();
    this.#restarts.set(key, () => {
      timer.cancel();
      timer = startTimer();
    });
    const outcome = await this.#request(key, send.payload.length, () =>
      this.#requests.push({ ...send, key, ...(!isStarting && { byPayload: true }), ...(this.isWarm && { isWarm: true }) }),
    );
    timer.cancel();
    this.#restarts.delete(key);
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    const error = errorOfAsk(target, send.message, outcome);
    // An ask that has timed out may still get an outcome, a withdrawn one was never sent, and an entity's lasting refusal is stored already.
    const isLost =
      outcome.type !== 'refusal' ||
      outcome.isTransient ||
      (outcome.thrown === undefined && ['MAILBOX_FULL', 'ASK_CYCLE'].includes(outcome.code));
    if (isLost && !isStarting) this.#failures.add(key, error, outcome);
    throw error;
  }

  /** Resolves to a copy of the stored result, so that the first run of the turn sees the same value as a later one. */
  async once(name: string, compute: () => unknown): Promise<unknown> {
    if (this.#steps.has(name)) throw repeatedStep(name);
    const result = this.#runStep(name, compute);
    this.#steps.set(name, result);
    try {
      return await result;
    } catch (error) {
      this.#steps.delete(name);
      throw error;
    }
  }

  /** Settles the turn's asks. A repeated turn also gets the answers of its earlier run, which are kept until it asks again. */
  answer(answers: Step['answers']): void {
    for (const [key, outcome] of answers) {
      const settle = this.#awaited.get(key);
      this.#awaited.delete(key);
      if (settle !== undefined || this.#timedOut.has(key)) this.#deliver(outcome, settle);
      else this.#answers.set(key, outcome);
    }
    this.#onAnswered?.();
  }

  /** After a crash, resolves when the steps that have begun are stored or have failed, so that a retry does not repeat one that could end. */
  async finishSteps(thrown: unknown): Promise<void> {
    this.rethrown = this.#failures.keysIn(thrown);
    await Promise.allSettled(this.#steps.values());
  }

  /** Resolves when all asks and steps of the turn have ended, including those that its handler did not await. */
  async answered(): Promise<void> {
    const isBusy = (): boolean => this.#awaited.size > 0 || !this.#order.isIdle;
    for (let ended = 0; isBusy() || ended !== this.#steps.size;) {
      ended = this.#steps.size;
      await Promise.allSettled([this.#checkOfDefaults, ...this.#steps.values()]);
      if (isBusy()) await new Promise<void>((resolve) => void (this.#onAnswered = resolve));
      // An ask that waits for the defaults is made first.
      await Promise.allSettled([this.#checkOfDefaults]);
      this.mayHaveRejected = true;
    }
    // Node reports a rejection that nothing handles only after the microtasks, and it must crash this turn.
    if (this.mayHaveRejected) await new Promise<void>((resolve) => this.#host.scheduler.yieldThen(resolve));
  }

  takeRequests(): Pick<NonNullable<Progress['open']>, 'requests' | 'reused' | 'withdrawn' | 'steps'> {
    const requests = this.#requests.splice(0);
    const steps = this.#stepRequests.splice(0);
    const reused = this.#reused.splice(0);
    const withdrawn = this.#withdrawn.splice(0);
    for (const { payload } of requests) this.bytes -= payload.length;
    for (const { outcome } of steps) this.bytes -= outcome?.type === 'reply' ? outcome.value.length : 0;
    return {
      requests,
      ...(reused.length > 0 && { reused }),
      ...(withdrawn.length > 0 && { withdrawn }),
      ...(steps.length > 0 && { steps }),
    };
  }

  async #runStep(step: string, compute: () => unknown): Promise<unknown> {
    const key = this.#keyOf(`\nstep\n${step}`);
    if (this.#defaults ?? this.#checkOfDefaults) await this.#checkDefaults();
    this.#reserveRequest(0);
    const ofStart = this.isStarting && { ofStart: true as const };
    const failuresBefore = this.#failures.count;
    let outcome = await this.#request(key, 0, () => this.#stepRequests.push({ key, step }));
    if (outcome.type === 'refusal') {
      if (this.rethrown !== null) throw new Error('the turn has crashed');
      const result = await computeStep(step, compute).catch((error: unknown) => {
        this.#failures.add(key, error, { ...crashOf(error), stack: '', ...thrownOf(error) });
        throw error;
      });
      const encoded = outcomeOfStep(step, result);
      const given = this.hasReadState && encoded.type === 'reply' ? { ...encoded, state: this.#digestOfState() } : encoded;
      const bytes = given.type === 'reply' ? given.value.length : 0;
      this.#reserveRequest(bytes);
      this.#stepRequests.push(...this.#failures.take(failuresBefore));
      outcome = await this.#request(storedKey(key), bytes, () => this.#stepRequests.push({ key, step, outcome: given, ...ofStart }));
    }
    if (outcome.type === 'reply' && outcome.state !== undefined && !this.#isForced && outcome.state !== this.#digestOfState()) {
      const fix = 'discard the message, or use its result anyway with `corpgrid deployments retry NAME NUMBER --force`';
      this.#crash(`the step '${step}' may depend on a state that other turns have changed since: ${fix}`);
    }
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    if (outcome.type !== 'crash') throw Object.assign(new TypeError(outcome.message), { path: outcome.path });
    const error = decodeValue(outcome.thrown ?? '') ?? new Error(outcome.message);
    this.#failures.add(key, error, outcome);
    throw error;
  }

  /** Stores the defaults of a handler that has begun without them. */
  #checkDefaults(): Promise<void> {
    const used = this.#defaults;
    return (this.#checkOfDefaults ??= this.storedDefaults().then((stored) => {
      if (stored !== used && digestOf(stored, 'kept') !== digestOf(used, 'kept'))
        this.#crash('the turn has begun with other defaults than its earlier try: the next try gets those');
    }));
  }

  /** The handler must not take this error for the failure of an ask or a step, and compensate it. */
  #crash(message: string): never {
    const error = new Error(message);
    this.fail(error);
    throw error;
  }

  #digestOfState(): string {
    return (this.#stateDigest ??= digestOf(this.#committed && fromClone(this.#committed), 'kept'));
  }

  #deliver(outcome: Outcome, settle?: (outcome: Outcome) => void): void {
    if ('rank' in outcome && outcome.rank !== undefined) this.#order.add(outcome.rank, () => settle?.(outcome));
    else settle?.(outcome);
  }

  #keyOf(name: string): string {
    const count = (this.#counts.get(name) ?? 0) + 1;
    this.#counts.set(name, count);
    return `${name}\n${count}`;
  }

  /** Resolves to the answer with this key. `send` is called unless an earlier run of the turn has received it. */
  #request(key: string, reservedBytes: number, send: () => void): Promise<Outcome> {
    const known = this.#answers.get(key);
    if (known !== undefined) {
      this.bytes -= reservedBytes;
      this.#reused.push(key);
      return new Promise((resolve) => this.#deliver(known, resolve));
    }
    return new Promise((resolve) => {
      this.#awaited.set(key, resolve);
      send();
      this.#onRequest();
    });
  }

  #reserveRequest(bytes: number): void {
    if (this.#awaited.size >= MAX_OPEN_ASKS) throw new RangeError(`a turn has at most ${MAX_OPEN_ASKS} open asks and steps`);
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
