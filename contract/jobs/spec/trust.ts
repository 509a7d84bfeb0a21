import { z } from 'zod';

import { Comparator } from '../comparator.ts';
import { ClassBy } from '../machine-class.ts';
import type { Constraints } from '../requirements.ts';

/**
 * When a shard's result is accepted.
 * - `maxError`: the highest allowed probability that an accepted result is wrong, estimated from the reputation of the devices that
 * computed it. A shard runs as often as that requires, which is once on a device with enough reputation.
 * - `quorum`: the number of equal votes from different devices, regardless of their reputation.
 * - `comparator`: decides whether two outputs are equivalent. By default their bytes are compared.
 * - `homogeneous`: all attempts of a shard run on machines of one class, which round in the same way.
 */
const COMPARISON_FIELDS = { comparator: Comparator.optional(), homogeneous: ClassBy.optional() };
export const Trust = z.union([
  z.strictObject({ maxError: z.number().min(1e-5).max(0.5), ...COMPARISON_FIELDS }),
  z.strictObject({ quorum: z.number().int().min(1).max(9), ...COMPARISON_FIELDS }),
]);
export type Trust = z.infer<typeof Trust>;

interface TrustFields {
  readonly trust?: Trust | undefined;
  readonly constraints?: Constraints | undefined;
}

/** The comparator of the job's outputs, including the merge shard's, or null if bytes are compared. */
export function comparatorOf({ trust }: TrustFields): Comparator | null {
  const { comparator } = trust ?? {};
  return comparator === undefined || comparator.type === 'bytes' ? null : comparator;
}

/** The property that all machines of one shard must share, or null if any machine may verify another. */
export function classByOf({ trust }: TrustFields): ClassBy | null {
  return trust?.homogeneous ?? null;
}

/** Whether a fixed quorum must consist of different owners. Under `maxError`, reputation already counts an owner once. */
export function needsDistinctOwners(spec: TrustFields): boolean {
  return spec.constraints?.distinctOwners === true && maxErrorOf(spec) === null;
}

/** The job's `maxError`, or null if it uses a fixed quorum. */
export function maxErrorOf({ trust }: TrustFields): number | null {
  return trust !== undefined && 'maxError' in trust ? trust.maxError : null;
}

/** Whether the job only counts byte-identical votes, without reputation, a comparator or machine classes. */
export function isPlainCount(spec: TrustFields): boolean {
  return maxErrorOf(spec) === null && comparatorOf(spec) === null && classByOf(spec) === null;
}

/** The fewest votes that accept a shard, and thus its initial attempts. Under `maxError` it is 1, and reputation may ask for more. */
export function quorumOf({ quorum, trust }: TrustFields & { readonly quorum: number }): number {
  if (trust === undefined) return quorum;
  return 'maxError' in trust ? 1 : trust.quorum;
}

/** Whether the job checks the results of devices against each other. */
export function isVerified(spec: TrustFields & { readonly quorum: number }): boolean {
  return quorumOf(spec) > 1 || maxErrorOf(spec) !== null;
}
