import { z } from 'zod';

import { backoffMs } from '#runtime/actor/backoff.ts';

/** After this many counted failures, the error becomes the line's result. */
const MAX_FAILED_TRIES = 4;
/** A server may refuse one line for good as too busy, so the line then lets the others go first. */
const MAX_BUSY_TRIES = 6;
const MAX_RATE_LIMIT_WAIT_MS = 60_000;
/** The delay before a line is retried when no replica can serve it. */
const UNAVAILABLE_BACKOFF = { minMs: 1_000, maxMs: 15_000 };

/** Refusals that the line did not cause: no device has the model or capacity for it, or a dependency is unavailable. */
const UNAVAILABLE_CODES: ReadonlySet<string | null | undefined> = new Set(['unreachable', 'rate_limit_exceeded', 'database']);
const Refused = z.object({ error: z.object({ code: z.string().nullable(), message: z.string().optional() }) });

export const errorIn = (body: object): Partial<z.infer<typeof Refused>['error']> => Refused.safeParse(body).data?.error ?? {};

export interface LineResponse {
  readonly status: number;
  readonly body: object;
  /** The rate limit's delay before the key may retry, in milliseconds. */
  readonly limitedMs?: number;
}

/** Counts the failed tries of a batch line. Failures that the line did not cause are retried without limit. */
export class LineTries {
  #failed = 0;
  #unavailable = 0;
  #busy = 0;
  /** The message of the latest refusal. */
  reason: string | undefined;

  get givesWay(): boolean {
    return this.#busy >= MAX_BUSY_TRIES;
  }

  /**
   * The delay before the next try in milliseconds, or null if this response is final.
   *
   * @param mayCome whether a missing model may still appear, or another server may take over
   */
  pauseAfter({ status, body, limitedMs }: LineResponse, mayCome: boolean, random: () => number): number | null {
    if (status === 200) return mayCome ? 0 : null;
    const { code, message } = errorIn(body);
    this.reason = message?.replaceAll(/\s+/g, ' ').slice(0, 300);
    // Jitter spreads the retries of lines that were refused together.
    if (limitedMs !== undefined) return Math.min(MAX_RATE_LIMIT_WAIT_MS, limitedMs * (1 + random()));
    if (code === 'rate_limit_exceeded') this.#busy += 1;
    if (mayCome || UNAVAILABLE_CODES.has(code)) return backoffMs(++this.#unavailable, UNAVAILABLE_BACKOFF);
    if ((status !== 429 && status !== 503) || ++this.#failed === MAX_FAILED_TRIES) return null;
    return backoffMs(this.#failed, { minMs: 1_000, maxMs: Infinity });
  }
}
