import type { KeyLimits } from '#contract/api/usage.ts';

/**
 * Tracks a key's usage of its limits: token buckets that refill within a minute, and a monthly budget (UTC). Each coordinator keeps its own
 * buckets. The monthly usage is the store's sum plus what was used here since it was read. Times are in milliseconds.
 */

const MINUTE = 60_000;

interface Bucket {
  left: number;
  at: number;
}

export interface LimitDecision {
  readonly allowed: boolean;
  /** The time after which a retry may succeed. */
  readonly retryAfterMs: number;
  /** The limit that refused the request. */
  readonly limit: 'requests' | 'tokens' | 'budget' | null;
  /** OpenAI's x-ratelimit-… headers, for the limits that the key has. */
  readonly headers: Readonly<Record<string, string>>;
}

export interface LimitCost {
  readonly requests: 0 | 1;
  /** Null skips the token bucket. */
  readonly tokens: number | null;
  /** Tokens that must fit into what is left of the monthly budget. */
  readonly budgeted?: number;
}

function refill(bucket: Bucket, size: number, now: number): void {
  bucket.left = Math.min(size, bucket.left + ((now - bucket.at) * size) / MINUTE);
  bucket.at = now;
}

/** As OpenAI writes durations: `6m0s`, `1.2s`, `20ms`. */
export function duration(ms: number): string {
  if (ms < 1_000) return `${Math.ceil(ms)}ms`;
  const seconds = Math.ceil(ms / 100) / 10;
  return seconds < 60 ? `${seconds}s` : `${Math.floor(seconds / 60)}m${Math.round(seconds % 60)}s`;
}

/** Milliseconds from `wall` to the next month. */
export function untilNextMonth(wall: number): number {
  const date = new Date(wall);
  return Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1, 1) - wall;
}

export class KeyMeter {
  limits: KeyLimits;
  /** Tokens of this month, as far as known. */
  monthUsed: number;
  readonly #requests: Bucket;
  readonly #tokens: Bucket;

  constructor(limits: KeyLimits, monthUsed: number, now: number) {
    this.limits = limits;
    this.monthUsed = monthUsed;
    this.#requests = { left: limits.requestsPerMinute ?? 0, at: now };
    this.#tokens = { left: limits.tokensPerMinute ?? 0, at: now };
  }

  /**
   * Takes requests and their estimated tokens from the buckets, or says when to retry. A request that exceeds a whole minute's tokens is
   * admitted when the bucket is full, because it could never run otherwise.
   */
  admit({ requests, tokens, budgeted = 0 }: LimitCost, now: number, wall: number): LimitDecision {
    const { requestsPerMinute, tokensPerMinute, monthlyTokens } = this.limits;
    let refusal: Pick<LimitDecision, 'limit' | 'retryAfterMs'> | null = null;
    if (requestsPerMinute !== null) {
      refill(this.#requests, requestsPerMinute, now);
      if (this.#requests.left < requests)
        refusal = { limit: 'requests', retryAfterMs: ((1 - this.#requests.left) * MINUTE) / requestsPerMinute };
    }
    if (tokensPerMinute !== null) {
      refill(this.#tokens, tokensPerMinute, now);
      const missing = tokens === null ? 0 : Math.min(tokens, tokensPerMinute) - this.#tokens.left;
      if (refusal === null && missing > 0) refusal = { limit: 'tokens', retryAfterMs: (missing * MINUTE) / tokensPerMinute };
    }
    if (monthlyTokens !== null && (this.monthUsed >= monthlyTokens || this.monthUsed + budgeted > monthlyTokens))
      refusal = { limit: 'budget', retryAfterMs: untilNextMonth(wall) };
    if (refusal === null) {
      this.#requests.left -= requests;
      this.#tokens.left -= tokens ?? 0;
    }
    return { allowed: refusal === null, limit: null, retryAfterMs: 0, ...refusal, headers: this.#headers() };
  }

  /** The request has ended: the actual usage replaces the estimate. */
  settle(estimated: number, used: number): void {
    this.#tokens.left += estimated - used;
    this.monthUsed += used;
  }

  #headers(): Record<string, string> {
    const { requestsPerMinute, tokensPerMinute } = this.limits;
    const headers: Record<string, string> = {};
    for (const [name, size, bucket] of [
      ['requests', requestsPerMinute, this.#requests],
      ['tokens', tokensPerMinute, this.#tokens],
    ] as const) {
      if (size === null) continue;
      const left = Math.max(0, Math.floor(bucket.left));
      headers[`x-ratelimit-limit-${name}`] = String(size);
      headers[`x-ratelimit-remaining-${name}`] = String(left);
      headers[`x-ratelimit-reset-${name}`] = duration(((size - Math.min(size, bucket.left)) * MINUTE) / size);
    }
    return headers;
  }
}
