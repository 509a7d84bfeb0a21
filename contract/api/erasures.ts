import { z } from 'zod';

import { Count, DeviceId } from '../primitives.ts';
import { TenantName } from './tenant-policy.ts';

/**
 * - `deleted`: the job was deleted, by a user or by retention.
 * - `job-ended`: the job has ended, and its tenant has `eraseAfterJob`.
 * - `requested`: a user asked for it, and the job stays in the grid.
 * - `left-pool`: the machine's pools no longer allow it to have this data of the tenant.
 */
export const ErasureReason = z.enum(['deleted', 'job-ended', 'requested', 'left-pool']);
export type ErasureReason = z.infer<typeof ErasureReason>;

/** An order to erase data, and how many of the machines that held the data are in each state. */
export const ErasureSummary = z.object({
  /** The id of the job, unless the reason is `left-pool`. */
  id: z.string(),
  /** Empty if the machine did not know whose data it had. */
  tenant: z.string(),
  reason: ErasureReason,
  /** Milliseconds since 1970. */
  orderedAt: z.number(),
  confirmed: Count,
  waiting: Count,
  unable: Count,
});
export type ErasureSummary = z.infer<typeof ErasureSummary>;

export const ErasureMachine = z.object({
  device: z.string(),
  name: z.string(),
  state: z.enum(['confirmed', 'waiting', 'unable']),
  /** Why the machine has not confirmed the erasure. Absent if it has, or is connected and about to. */
  cause: z.enum(['offline', 'old-agent', 'revoked', 'retired']).optional(),
  /** Milliseconds since 1970. */
  confirmedAt: z.number().nullable(),
});
export type ErasureMachine = z.infer<typeof ErasureMachine>;

export const ErasureDetail = ErasureSummary.extend({ machines: z.array(ErasureMachine) });
export type ErasureDetail = z.infer<typeof ErasureDetail>;

/** The query of `GET /api/erasures`. */
export const ErasureQuery = z.strictObject({
  tenant: TenantName.optional(),
  device: DeviceId.optional(),
  /** Only the erasures that a machine, or the given one, has not confirmed. */
  open: z.stringbool().default(false),
  limit: z.coerce.number().int().min(1).max(1_000).default(100),
});

const REASON_WORDS: Readonly<Record<ErasureReason, string>> = {
  deleted: 'job deleted',
  'job-ended': 'job ended',
  requested: 'requested',
  'left-pool': 'device left a pool',
};

/** A machine also erases data whose tenant it does not know, without having left a pool. */
export function reasonWords({ reason, tenant }: Pick<ErasureSummary, 'reason' | 'tenant'>): string {
  return tenant === '' ? 'data of unknown origin' : REASON_WORDS[reason];
}

export const CAUSE_WORDS: Readonly<Record<NonNullable<ErasureMachine['cause']>, string>> = {
  offline: 'offline; it erases when it returns',
  'old-agent': 'its agent is outdated; it erases after an update',
  revoked: 'revoked; delete the agent’s state folder on the machine',
  retired: 'retired; a temporary agent deletes its state folder at its end, unless it is killed',
};

export const STATE_WORDS: Readonly<Record<ErasureMachine['state'], string>> = {
  confirmed: 'confirmed',
  waiting: 'waiting',
  unable: 'unable to confirm',
};
