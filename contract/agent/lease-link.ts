import { z } from 'zod';

import { Bytes, Fence } from '../primitives.ts';

/**
 * The lease of a persistent worker (decision 0076): an attempt that serves calls instead of its shard's input.
 *
 *   starting ──the worker is ready: `leaseOpened`──▶ idle ──`call`──▶ busy ──`reply`──▶ idle
 *   idle ──no call for `idleMs`──▶ a vote for an empty output
 *   idle ──it has served a call, and `ms` have passed or `endLease` has arrived──▶ a vote for an empty output
 *   busy ──a result above MAX_LEASE_BYTES, or a `traced` one with a log or a miss──▶ a vote for that result
 *   any state ──the worker fails, or the attempt is stopped or released──▶ the end of any other attempt
 *
 * A call that arrives in another state than `idle` is dropped. The coordinator sends it again when the attempt has ended.
 */

/** The largest input of a `call`, and the largest output of a `reply`. */
export const MAX_LEASE_BYTES = 512 * 1024;

/** Part of an attempt's command. Both times count from `leaseOpened`, and `idleMs` again from each reply. */
export const LeaseTerms = z.strictObject({ ms: z.number().int().nonnegative(), idleMs: z.number().int().positive() });
export type LeaseTerms = z.infer<typeof LeaseTerms>;

export const LEASE_TERMS: LeaseTerms = { ms: 5_000, idleMs: 500 };

const Payload = Bytes.refine(({ length }) => length <= MAX_LEASE_BYTES);
/** Counts the calls of one lease. */
const CallNumber = z.number().int().nonnegative();

/** The worker gets `input` as it would get that of a shard. */
export const CallMessage = z.strictObject({ type: z.literal('call'), fence: Fence, call: CallNumber, input: Payload });
export type CallMessage = z.infer<typeof CallMessage>;

export const EndLeaseMessage = z.strictObject({ type: z.literal('endLease'), fence: Fence });

export const LeaseOpenedMessage = z.strictObject({ type: z.literal('leaseOpened'), fence: Fence });

/** A reply is neither signed nor kept. `seconds` is the run time of the call, and for the first one includes the worker's start-up. */
export const ReplyMessage = z.strictObject({
  type: z.literal('reply'),
  fence: Fence,
  call: CallNumber,
  output: Payload,
  seconds: z.number().nonnegative().max(1e9),
});

export type LeaseReport = z.infer<typeof LeaseOpenedMessage> | z.infer<typeof ReplyMessage>;
