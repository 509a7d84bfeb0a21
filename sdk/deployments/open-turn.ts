import { MAX_OPEN_ASKS, MAX_TURN_BYTES, MAX_TURN_EFFECTS } from '#contract/deployments/limits.ts';
import type { Outcome, Request, Send, Step, Turn } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { askAfterTell } from '#runtime/cluster/ask-graph.ts';

import { decodeValue } from './message-values.ts';
import { type Audience, TurnParts } from './turn-parts.ts';

/** What an entity has done in its current turn. Only its asks and the values that it yields leave the worker before the turn has ended. */
export class OpenTurn {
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
  #requests: Request[] = [];
  #onAnswered: (() => void) | undefined;

  constructor(host: Host, onRequest: () => void, audience: Audience) {
    this.parts = new TurnParts(audience, onRequest);
    this.#host = host;
    this.#onRequest = onRequest;
    this.failure = new Promise((resolve) => void (this.fail = (error) => resolve({ error })));
  }

  /** Whether an ask of this turn has no answer yet. */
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

  /** @throws if this turn has sent a tell to the same entity, which the ask would overtake */
  async ask(send: Send, timeoutMs: number): Promise<unknown> {
    const target = `${send.kind}/${send.id}`;
    if (this.tells.some(({ kind, id }) => kind === send.kind && id === send.id)) throw askAfterTell(target, send.message);
    const timeoutRefusal = {
      type: 'refusal',
      code: 'ASK_TIMEOUT',
      message: `${target} did not answer '${send.message}' within ${timeoutMs} ms`,
    } as const;
    if (!(timeoutMs > 0)) throw new Refusal(timeoutRefusal.code, timeoutRefusal.message);
    if (this.#awaited.size >= MAX_OPEN_ASKS) throw new RangeError(`a turn has at most ${MAX_OPEN_ASKS} open asks`);
    this.#reserveEffect(send.payload.length);
    const outcome = await new Promise<Outcome>((resolve) => {
      const timer = this.#host.scheduler.after(timeoutMs, () => this.answer([[key, timeoutRefusal]]));
      const key = this.#request(send, (answer) => {
        timer.cancel();
        resolve(answer);
      });
    });
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    if (outcome.type === 'refusal') throw new Refusal(outcome.code, outcome.message);
    throw new Refusal('ACTOR_CRASHED', `${target} crashed while it handled '${send.message}': ${outcome.message}`, {
      cause: new Error(outcome.message),
    });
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

  /** Resolves when all asks of the turn have their answers, including those that its handler did not await. */
  async answered(): Promise<void> {
    while (this.waits) await new Promise<void>((resolve) => void (this.#onAnswered = resolve));
  }

  takeRequests(): Request[] {
    const requests = this.#requests;
    this.#requests = [];
    for (const { payload } of requests) this.bytes -= payload.length;
    return requests;
  }

  #request(send: Send, settle: (outcome: Outcome) => void): string {
    const name = `${send.kind}\n${send.id}\n${send.message}`;
    const count = (this.#askCounts.get(name) ?? 0) + 1;
    const key = `${name}\n${count}`;
    this.#askCounts.set(name, count);
    const known = this.#answers.get(key);
    if (known === undefined) {
      this.#awaited.set(key, settle);
      this.#requests.push({ ...send, key });
      this.#onRequest();
    } else {
      this.bytes -= send.payload.length;
      settle(known);
    }
    return key;
  }

  #reserveEffect(bytes: number): void {
    if (this.tells.length + this.timers.size + this.#requests.length >= MAX_TURN_EFFECTS || this.bytes + bytes > MAX_TURN_BYTES) {
      const limit = `${MAX_TURN_EFFECTS} messages and timers, with ${MAX_TURN_BYTES / 1024 / 1024} MiB of payloads`;
      throw new RangeError(`a turn has at most ${limit}: continue in another turn, with a tell to the entity itself`);
    }
    this.bytes += bytes;
  }
}
