import { DEFAULT_RUN_MIB, hasAutoMemory } from '#contract/agent/auto-memory.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { isVerified, quorumOf } from '#contract/jobs/spec/trust.ts';

import { allowsRepetition } from './job-rules.ts';

/**
 * The memory of shards without a given limit. All sizes are in MiB.
 *
 *   default limit, reservation by the job's peaks ──its machine is short of memory──▶ own limit (the default)
 *   any state ──it exceeds its limit──▶ own limit (doubled), or a failure if no machine may give more
 *
 * An own limit is stored with the shard and is reserved in full, so a machine's shortage releases a shard only once.
 */

/** A new limit leaves this share of a machine's memory free, because the use by other programs varies. */
export const HEADROOM = 0.05;
/** How many of a job's latest memory peaks determine what its next attempts reserve. */
export const RECENT_PEAKS = 32;
const STEP_MIB = 64;
/** A reservation is this many times the peak. A shard is repeated only with at least this many times the limit that it exceeded. */
const MARGIN = 1.25;
const MAX_LIMIT_MIB = 1_048_576;

/** Whether the job's memory is adapted automatically. Both a smaller reservation and a larger limit can make a shard run again. */
export function adaptsMemory(spec: JobSpec): boolean {
  return hasAutoMemory(spec) && allowsRepetition(spec);
}

/** The reservation shrinks gradually, because the smallest shards tend to finish first. No reported peak raises it above the default. */
export function reservationFor(peaks: readonly number[]): number {
  const wanted = Math.max(MARGIN * Math.max(...peaks), DEFAULT_RUN_MIB / (peaks.length + 1));
  return Math.min(DEFAULT_RUN_MIB, Math.ceil(wanted / STEP_MIB) * STEP_MIB);
}

/** The most memory that enough machines offer. In a verified job, one machine cannot attract a shard by its size. */
function bestOffer(spec: JobSpec, offers: readonly number[]): number {
  const machines = Math.min(offers.length, Math.max(quorumOf(spec), isVerified(spec) ? 2 : 1));
  return offers.toSorted((a, b) => b - a)[machines - 1] ?? 0;
}

/** The next limit of a shard that has exceeded the limit `exceeded`. Null if too few of the machines' `offers` are clearly larger. */
export function grownLimit(spec: JobSpec, exceeded: number, offers: readonly number[]): number | null {
  const limit = Math.min(2 * exceeded, bestOffer(spec, offers), MAX_LIMIT_MIB);
  return limit >= MARGIN * exceeded ? limit : null;
}

/** The memory limit for a waiting shard whose limit was raised, lowered to what machines offer now. Null if that is too little. */
export function revisedLimit(spec: JobSpec, grown: number, offers: readonly number[]): number | null {
  const offer = bestOffer(spec, offers);
  return offer >= (1 - HEADROOM) * grown ? Math.min(grown, offer) : grownLimit(spec, limitBefore(grown), offers);
}

/** The limit that a shard had before it was raised to `grown`: the largest doubling of the default below `grown`. */
export function limitBefore(grown: number): number {
  return DEFAULT_RUN_MIB * 2 ** (Math.ceil(Math.log2(grown / DEFAULT_RUN_MIB)) - 1);
}
