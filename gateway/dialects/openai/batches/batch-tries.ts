import { z } from 'zod';

import { backoffMs } from '#runtime/actor/backoff.ts';

/** After this many counted failures, the error becomes the line's result. */
const TRIES = 4;
const LONGEST_LIMIT_MS = 60_000;
/** The delay before a line is retried when no replica can serve it. */
const ABSENT_BACKOFF = { minMs: 1_000, maxMs: 15_000 };

/** Refusals that the line did not cause: no device has the model or capacity for it, or a dependency is unavailable. */
const ABSENT: ReadonlySet<string | null | undefined> = new Set(['unreachable', 'rate_limit_exceeded', 'database']);
const Refused = z.object({ error: z.object({ code: z.string().nullable() }) });

export interface LineResponse {
  readonly status: number;
  readonly body: object;
  /** The rate limit's delay before the key may retry, in milliseconds. */
  readonly limitedMs?: number;
}

/** Counts the failed tries of a batch line. Failures that the line did not cause are retried without limit. */
export class LineTries {
  #failed = 0;
  #absent = 0;

  /**
   * The delay before the next try in milliseconds, or null if this response is final.
   *
   * @param mayCome whether a missing model may still appear
   */
  pauseAfter({ status, body, limitedMs }: LineResponse, mayCome: boolean, random: () => number): number | null {
    if (status === 200) return null;
    // Jitter spreads the retries of lines that were refused together.
    if (limitedMs !== undefined) return Math.min(LONGEST_LIMIT_MS, limitedMs * (1 + random()));
    const isAbsent = status === 404 ? mayCome : ABSENT.has(Refused.safeParse(body).data?.error.code);
    if (isAbsent) return backoffMs(++this.#absent, ABSENT_BACKOFF);
    if ((status !== 429 && status !== 503) || ++this.#failed === TRIES) return null;
    return backoffMs(this.#failed, { minMs: 1_000, maxMs: Infinity });
  }
}
