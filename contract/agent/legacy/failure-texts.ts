import type { FailureCause } from '../attempt-report.ts';

/**
 * Releases without the feature `failure-codes` recognise these failures by their text. Their agents send no code, and their coordinators
 * read none, so an agent must keep to these words.
 */

export const LOWER_EPOCH = 'its machine has seen a higher epoch than that of its lease';

export function storeAnswered(what: string, status: number): string {
  return `${what}: the store answered ${status}`;
}

/** A reason without the explanation that an agent adds to `storeAnswered`. */
export function withoutExplanation(reason: string): string {
  return reason.replace(/(: the store answered \d{3}); .*/s, '$1');
}

export function stalledFor(ms: number): string {
  return `nothing moved for ${ms} ms`;
}

/** For `catch`: a request that got no response. */
export function rethrowAsFailedFetch(signal: AbortSignal): (cause: unknown) => never {
  return (cause) => {
    signal.throwIfAborted();
    throw new Error('fetch failed', { cause });
  };
}

export function hasOtherBytes(sha256: string): string {
  return `object ${sha256} has other bytes than promised`;
}

const TRANSFERS = [
  /^(object [0-9a-f]{64}|upload of the output): the store answered \d{3}$/,
  /^fetch failed$/,
  // The agent of commit a82aa617 uses the second wording.
  /^(nothing moved|no data was transferred) for \d+ ms$/,
];

/** The cause of a failure that an agent reported without a code. */
export function causeInText(reason: string): FailureCause {
  if (reason === LOWER_EPOCH) return { code: 'stale-epoch' };
  if (TRANSFERS.some((form) => form.test(reason))) return { code: 'transfer' };
  const object = /\bobject ([0-9a-f]{64}) has other bytes than promised/.exec(reason)?.[1];
  return object === undefined ? { code: 'other' } : { code: 'damaged-object', object };
}

/** Whether the store lacked an object of the attempt, or delivered other bytes. */
export function lacksObject(reason: string): boolean {
  return /\bobject [0-9a-f]{64}(: the store answered 4(04|16)| has other bytes than promised)/.test(reason);
}
