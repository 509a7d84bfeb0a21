import { MAX_OPEN_ASKS, MAX_TURN_BYTES, MAX_TURN_EFFECTS, storedKey } from '#contract/deployments/limits.ts';
import type { Outcome, Progress, Request, Send, Step, StepRequest, Turn } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { askAfterTell } from '#runtime/cluster/ask-graph.ts';

import { computeStep } from './entity-context.ts';
import { repeatedStep } from './entity-rules.ts';
import { digestOf, fromClone } from './exact-values.ts';
import { crashOf, errorOfAsk, errorOfRefusal, outcomeOfStep, thrownOf } from './failures.ts';
import { HandledFailures } from './handled-failures.ts';
import { decodeValue } from './message-values.ts';
import { type Audience, TurnParts } from './turn-parts.ts';

/** What an entity has done in its current turn. Only its asks, steps and yielded values leave the worker before the turn has ended. */
export class OpenTurn {
  readonly id: string;
  state: Uint8Array | undefined;
  isDeleted = false;
  /** The entity's `start` is running, whose asks depend on when the entity was last stopped. */
  isStarting = false;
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
  readonly #onRequest: () => void;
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

  /** @param committed the state with which the turn begins */
  constructor(host: Host, onRequest: () => void, audience: Audience, id: string, committed: Uint8Array | null = null) {
    this.#committed = committed;
    this.id = id;
    this.parts = new TurnParts(audience, onRequest);
    this.#host = host;
    this.#onRequest = onRequest;
    this.failure = new Promise((resolve) => void (this.fail = (error) => resolve({ error })));
  }

  /** Whether a request of this turn has no answer yet. */
  get waits(): boolean {
    return this.#awaited.size > 0;
  }

  /** Whether the coordinator holds all requests of this turn, and at least one. */
  get isHeld(): boolean {
    return this.waits && this.#isHeldCurrent && [...this.#awaited.keys()].every((key) => this.#held.has(key));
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
    this.#reserveRequest(send.payload.length);
    const { isStarting } = this;
    const key = this.#keyOf(`${isStarting ? '\nstart\n' : ''}${send.kind}\n${send.id}\n${send.message}\n${digest}`);
    this.#stepRequests.push(...this.#failures.take(this.#failures.count));
    this.#isHeldCurrent = false;
    const startTimer = () =>
      this.#host.scheduler.after(timeoutMs, () => void (this.#held.has(key) || this.answer([[key, timeoutRefusal]])));
    let timer = startTimer();
    this.#restarts.set(key, () => {
      timer.cancel();
      timer = startTimer();
    });
    const outcome = await this.#request(key, send.payload.length, () =>
      this.#requests.push({ ...send, key, ...(!isStarting && { byPayload: true }) }),
    );
    timer.cancel();
    this.#restarts.delete(key);
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    const error = errorOfAsk(target, send.message, outcome);
    // An ask that has timed out may still get an outcome, a withdrawn one was never sent, and an entity's refusal is stored already.
    const isLost = outcome.type !== 'refusal' || (outcome.thrown === undefined && ['MAILBOX_FULL', 'ASK_CYCLE'].includes(outcome.code));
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
      if (settle === undefined) this.#answers.set(key, outcome);
      else settle(outcome);
    }
    if (!this.waits) this.#onAnswered?.();
  }

  /** After a crash, resolves when the steps that have begun are stored or have failed, so that a retry does not repeat one that could end. */
  async finishSteps(thrown: unknown): Promise<void> {
    this.rethrown = this.#failures.keysIn(thrown);
    await Promise.allSettled(this.#steps.values());
  }

  /** Resolves when all asks and steps of the turn have ended, including those that its handler did not await. */
  async answered(): Promise<void> {
    for (let ended = 0; this.waits || ended !== this.#steps.size;) {
      ended = this.#steps.size;
      await Promise.allSettled(this.#steps.values());
      if (this.waits) await new Promise<void>((resolve) => void (this.#onAnswered = resolve));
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
    this.#reserveRequest(0);
    const key = this.#keyOf(`\nstep\n${step}`);
    const ofStart = this.isStarting && { ofStart: true as const };
    const failuresBefore = this.#failures.count;
    let outcome = await this.#request(key, 0, () => this.#stepRequests.push({ key, step }));
    if (outcome.type === 'refusal') {
      if (this.rethrown !== null) throw new Error('the turn has crashed');
      const { result, hasReadState } = await computeStep(step, compute).catch((error: unknown) => {
        this.#failures.add(key, error, { ...crashOf(error), stack: '', ...thrownOf(error) });
        throw error;
      });
      const encoded = outcomeOfStep(step, result);
      const given = hasReadState && encoded.type === 'reply' ? { ...encoded, state: this.#stateDigest() } : encoded;
      const bytes = given.type === 'reply' ? given.value.length : 0;
      this.#reserveRequest(bytes);
      this.#stepRequests.push(...this.#failures.take(failuresBefore));
      outcome = await this.#request(storedKey(key), bytes, () => this.#stepRequests.push({ key, step, outcome: given, ...ofStart }));
    }
    if (outcome.type === 'reply' && outcome.state !== undefined && outcome.state !== this.#stateDigest())
      throw new Error(
        `the step '${step}' has read a state that other turns have changed since: discard the message, and send what is still needed`,
      );
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    if (outcome.type !== 'crash') throw Object.assign(new TypeError(outcome.message), { path: outcome.path });
    const error = decodeValue(outcome.thrown ?? '') ?? new Error(outcome.message);
    this.#failures.add(key, error, outcome);
    throw error;
  }

  #stateDigest(): string {
    return digestOf(this.#committed && fromClone(this.#committed), 'kept');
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
      return Promise.resolve(known);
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
