export interface BackoffOptions {
  readonly minMs: number;
  readonly maxMs: number;
  /** The fraction by which the delay varies in both directions, from 0 to 1. */
  readonly jitter: number;
}

/**
 * The delay before retry or restart number `attempt` (from 1). It doubles from `minMs` to `maxMs`, with jitter so that callers do not retry
 * together.
 */
export function backoffMs(attempt: number, options: BackoffOptions, random: () => number): number {
  const pause = Math.min(options.maxMs, options.minMs * 2 ** (attempt - 1));
  return pause * (1 + options.jitter * (2 * random() - 1));
}
