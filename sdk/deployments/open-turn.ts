import { MAX_OPEN_ASKS, MAX_TURN_BYTES, MAX_TURN_EFFECTS, stepKey } from '#contract/deployments/limits.ts';
import type { Outcome, Progress, Request, Send, Step, StepRequest, Turn } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { askAfterTell } from '#runtime/cluster/ask-graph.ts';

import { computeStep } from './entity-context.ts';
import { repeatedStep } from './entity-rules.ts';
import { errorOfRefusal } from './failures.ts';
import { decodeValue, encodeValue } from './message-values.ts';
import { type Audience, TurnParts } from './turn-parts.ts';

/** What an entity has done in its current turn. Only its asks, steps and yielded values leave the worker before the turn has ended. */
export class OpenTurn {
  readonly id: string;
  state: Uint8Array | undefined;
  isDeleted = false;
  readonly parts: TurnParts;
  readonly tells: Send[] = [];
  readonly timers = new Map<string, Turn['timers'][number]>();
  /** The size of the tells and requests that the worker holds. */
  bytes = 0;
  /** Resolves if the turn fails outside its handler. */
  readonly failure: Promise<{ readonly error: unknown }>;
  fail: (error: unknown) => void = () => {};
  readonly #host: Host;
  readonly #onRequest: () => void;
  readonly #answers = new Map<string, Outcome>();
  readonly #awaited = new Map<string, (outcome: Outcome) => void>();
  readonly #askCounts = new Map<string, number>();
  readonly #steps = new Map<string, Promise<unknown>>();
  readonly #requests: Request[] = [];
  readonly #stepRequests: StepRequest[] = [];
  readonly #reused: string[] = [];
  #onAnswered: (() => void) | undefined;

  constructor(host: Host, onRequest: () => void, audience: Audience, id: string) {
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
    const name = `${send.kind}\n${send.id}\n${send.message}\n${digest}`;
    const count = (this.#askCounts.get(name) ?? 0) + 1;
    const key = `${name}\n${count}`;
    this.#askCounts.set(name, count);
    if (this.#answers.has(key)) this.#reused.push(key);
    const timer = this.#host.scheduler.after(timeoutMs, () => this.answer([[key, timeoutRefusal]]));
    const outcome = await this.#request(key, send.payload.length, () => this.#requests.push({ ...send, key, byPayload: true }));
    timer.cancel();
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    if (outcome.type === 'refusal') throw errorOfRefusal(outcome);
    if (outcome.type === 'invalid') throw new Refusal('BAD_REQUEST', outcome.message, { path: outcome.path });
    throw new Refusal('ACTOR_CRASHED', `${target} crashed while it handled '${send.message}': ${outcome.message}`, {
      cause: decodeValue(outcome.thrown ?? '') ?? new Error(outcome.message),
    });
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

  /** Resolves when all asks and steps of the turn have ended, including those that its handler did not await. */
  async answered(): Promise<void> {
    for (let ended = 0; this.waits || ended !== this.#steps.size;) {
      ended = this.#steps.size;
      await Promise.allSettled(this.#steps.values());
      if (this.waits) await new Promise<void>((resolve) => void (this.#onAnswered = resolve));
    }
  }

  takeRequests(): Pick<NonNullable<Progress['open']>, 'requests' | 'reused' | 'steps'> {
    const requests = this.#requests.splice(0);
    const steps = this.#stepRequests.splice(0);
    const reused = this.#reused.splice(0);
    for (const { payload } of requests) this.bytes -= payload.length;
    for (const { value = '' } of steps) this.bytes -= value.length;
    return { requests, ...(reused.length > 0 && { reused }), ...(steps.length > 0 && { steps }) };
  }

  async #runStep(name: string, compute: () => unknown): Promise<unknown> {
    this.#reserveRequest(0);
    const found = await this.#request(stepKey(name, 'lookup'), 0, () => this.#stepRequests.push({ name }));
    if (found.type === 'reply') return decodeValue(found.value);
    const value = encodeValue(await computeStep(name, compute), `once(${JSON.stringify(name)})`);
    this.#reserveRequest(value.length);
    const stored = await this.#request(stepKey(name, 'store'), value.length, () => this.#stepRequests.push({ name, value }));
    return decodeValue(stored.type === 'reply' ? stored.value : value);
  }

  /** Resolves to the answer with this key. `send` is called unless an earlier run of the turn has received it. */
  #request(key: string, reservedBytes: number, send: () => void): Promise<Outcome> {
    const known = this.#answers.get(key);
    if (known !== undefined) {
      this.bytes -= reservedBytes;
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
