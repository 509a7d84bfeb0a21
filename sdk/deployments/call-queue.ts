import type { Call, CallOutcomes } from '#contract/api/deployments.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import { errorOfProblem } from '../client/problem.ts';
import { errorOfRefusal } from './failures.ts';
import { decodeValue } from './message-values.ts';

const MAX_CALLS_PER_REQUEST = 1_000;
const REQUEST_LENGTH = 1024 * 1024;
/** The coordinator responds after this time at the latest. The calls that have not ended are sent again. */
const WAIT_MS = 5_000;
const BACKOFF = { minMs: 25, maxMs: 500, jitter: 0.2 };

export interface QueuedCall extends Call {
  readonly timeoutMs: number;
  /** Makes a request for this call alone. */
  readonly sendAlone?: () => Promise<CallOutcomes>;
}

interface Waiting {
  readonly call: QueuedCall;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
}

export type Timers = Pick<Host['scheduler'], 'after'>;
type Send = (calls: readonly Call[], timeoutMs: number, signal: AbortSignal) => Promise<CallOutcomes>;

/** Converts the error of a call. A refusal or a crash gives the same error as with an actor in this process. */
function errorOf(error: NonNullable<CallOutcomes['outcomes'][number]['error']>): unknown {
  if (error.refusal !== undefined) return errorOfRefusal({ ...error, code: error.refusal });
  return error.code === 'ENTITY_CRASHED'
    ? new Refusal('ACTOR_CRASHED', error.message, { ...(error.fix && { fix: error.fix }) })
    : errorOfProblem(error, '');
}

/**
 * The unanswered calls of one entity. One request is under way at a time, and takes all that wait. That keeps their order, also when a
 * request is repeated, and lets them share a commit.
 */
export class CallQueue {
  readonly #name: string;
  readonly #send: Send;
  readonly #timers: Timers;
  readonly #onEmpty: () => void;
  readonly #waiting = new Set<Waiting>();
  #request: AbortController | undefined;
  /** Why the last request did not end its calls. */
  #obstacle: unknown;

  constructor(name: string, send: Send, timers: Timers, onEmpty: () => void) {
    this.#timers = timers;
    this.#name = name;
    this.#send = send;
    this.#onEmpty = onEmpty;
    queueMicrotask(() => void this.#work());
  }

  add(call: QueuedCall): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const ending = (settle: (value: unknown) => void) => (value: unknown) => {
        timer.cancel();
        this.#waiting.delete(waiting);
        settle(value);
      };
      const waiting: Waiting = { call, resolve: ending(resolve), reject: ending(reject) };
      const timer = this.#timers.after(Math.min(call.timeoutMs, 2 ** 31 - 1), () => this.#expire(waiting));
      this.#waiting.add(waiting);
    });
  }

  #expire({ call, reject }: Waiting): void {
    const cause = this.#obstacle;
    const why = cause instanceof Error ? `: ${cause.message}` : '';
    const code = cause instanceof GridError && cause.code === 'BUSY' ? 'MAILBOX_FULL' : 'ASK_TIMEOUT';
    const fix = `it may still take effect; to repeat it safely, use the idempotency key ${call.key}`;
    reject(new Refusal(code, `${this.#name} did not answer '${call.message}' within ${call.timeoutMs} ms${why}`, { fix, cause }));
    if (this.#waiting.size === 0) this.#request?.abort();
  }

  async #work(): Promise<void> {
    for (let failures = 0; this.#waiting.size > 0;) {
      this.#obstacle = await this.#sendNext();
      failures = this.#obstacle === undefined ? 0 : failures + 1;
      // Callers that have just got their replies add their next calls first.
      if (failures === 0) await new Promise((resolve) => setImmediate(resolve));
      else if (this.#waiting.size > 0)
        await new Promise<void>((resolve) => this.#timers.after(backoffMs(failures, BACKOFF, Math.random), resolve));
    }
    this.#onEmpty();
  }

  /** Returns the error for which calls have to be sent again, if there is one. */
  async #sendNext(): Promise<unknown> {
    const sent: Waiting[] = [];
    let length = 0;
    for (const waiting of this.#waiting) {
      if (sent.length > 0 && (waiting.call.sendAlone ?? sent[0]?.call.sendAlone) !== undefined) break;
      if (sent.push(waiting) === MAX_CALLS_PER_REQUEST || (length += waiting.call.encoded?.text.length ?? 0) > REQUEST_LENGTH) break;
    }
    this.#request = new AbortController();
    try {
      const calls = sent.map(({ call: { message, encoded, key, force } }) => ({ message, encoded, key, force }));
      const { outcomes } = await (sent[0]?.call.sendAlone?.() ?? this.#send(calls, WAIT_MS, this.#request.signal));
      for (const [n, { encoded = '', error }] of outcomes.entries()) {
        if (error?.code === 'BUSY') return errorOf(error);
        if (error === undefined) sent[n]?.resolve(decodeValue(encoded));
        else sent[n]?.reject(errorOf(error));
      }
    } catch (error) {
      if (error instanceof GridError && (error.status >= 500 || error.code === 'BUSY')) return error;
      for (const { reject } of sent) reject(error);
    }
    return undefined;
  }
}
