export interface BackoffOptions {
  readonly minMs: number;
  readonly maxMs: number;
  /** The fraction by which the delay varies in both directions, from 0 to 1. */
  readonly jitter?: number;
}

/**
 * The delay before retry or restart number `attempt` (from 1). It doubles from `minMs` to `maxMs`, with jitter so that callers do not retry
 * together. Without `random` there is no jitter.
 */
export function backoffMs(attempt: number, { minMs, maxMs, jitter = 0 }: BackoffOptions, random = () => 0.5): number {
  return Math.min(maxMs, minMs * 2 ** (attempt - 1)) * (1 + jitter * (2 * random() - 1));
}
