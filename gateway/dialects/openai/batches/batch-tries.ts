import { z } from 'zod';

/** Tries of a line that count: then the refusal is its answer. */
const TRIES = 4;
const LONGEST_LIMIT_MS = 60_000;
/** The initial delay before a line is retried when no replica can serve it. It doubles up to the maximum. */
const ABSENT_MS = 1_000;
const LONGEST_ABSENT_MS = 15_000;

/** Refusals that the line did not cause: no device has the model or capacity for it, or a dependency is unavailable. */
const ABSENT: ReadonlySet<string | null | undefined> = new Set(['unreachable', 'rate_limit_exceeded', 'database']);
const Refused = z.object({ error: z.object({ code: z.string().nullable() }) });

export interface Answered {
  readonly status: number;
  readonly body: object;
  /** The key may ask again after so many milliseconds. */
  readonly limitedMs?: number;
}

/** How often a line of a batch was asked in vain. What is no failure of its own does not count: a batch takes as long as it does. */
export class LineTries {
  #failed = 0;
  #absent = 0;

  /**
   * Milliseconds until it is asked again; null: this is its answer.
   *
   * @param mayCome a model that is not there now may come
   */
  pauseAfter({ status, body, limitedMs }: Answered, mayCome: boolean, random: () => number): number | null {
    if (status === 200) return null;
    // Lines that were refused together come back one by one.
    if (limitedMs !== undefined) return Math.min(LONGEST_LIMIT_MS, limitedMs * (1 + random()));
    const isAbsent = status === 404 ? mayCome : ABSENT.has(Refused.safeParse(body).data?.error.code);
    if (isAbsent) return Math.min(LONGEST_ABSENT_MS, ABSENT_MS * 2 ** this.#absent++);
    if ((status !== 429 && status !== 503) || ++this.#failed === TRIES) return null;
    return 500 * 2 ** this.#failed;
  }
}
