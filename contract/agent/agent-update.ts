import { z } from 'zod';

import { Body, type ObjectRef, PublicKey, Sha256 } from '../primitives.ts';

/**
 * The link messages and capabilities of agent updates (docs/operate/upgrades.md). Only agents that report an `Installation` exchange them.
 */

export const MAX_AGENT_PACKAGE_BYTES = 64 * 1024 * 1024;
export const MAX_UPDATE_REASON_LENGTH = 2_000;
/** How long a new release has to connect before the previous one is started again. */
export const CONNECT_SECONDS = { default: 120, max: 3_600 } as const;

/** Identifies one order to one device, so that the failure of an earlier order is not mistaken for its result. */
const UpdateId = z.string().min(1).max(64);
const Reason = z.string().max(MAX_UPDATE_REASON_LENGTH);

/** An agent that was installed by the join line. */
export const Installation = z.object({
  /** The SHA-256 of the agent package that it runs. */
  release: Sha256,
  /** The key that must have signed an update. Absent: the machine accepts no updates. */
  releaseKey: PublicKey.optional(),
  /** The last update, if it was rolled back. */
  failedUpdate: z.object({ id: UpdateId, reason: Reason }).optional(),
});
export type Installation = z.infer<typeof Installation>;

/** An admin's order to update one device. */
export interface UpdateRequest {
  readonly id: string;
  readonly package: ObjectRef;
  readonly connectSeconds: number;
  /** Absent: the update waits until every attempt has ended. */
  readonly graceSeconds?: number | undefined;
}

/** An order that is stored until its device has tried it. `from` is the release that it replaces. */
export interface PendingUpdate extends UpdateRequest {
  readonly from: string;
}

/** Download, verify and unpack this package. The agent keeps working meanwhile. */
export const UpdateMessage = z.strictObject({
  type: z.literal('update'),
  id: UpdateId,
  package: Body,
  connectSeconds: z.number().int().min(1).max(CONNECT_SECONDS.max),
});
export type UpdateMessage = z.infer<typeof UpdateMessage>;

/** The device is drained: switch to the staged package. */
export const RestartMessage = z.strictObject({ type: z.literal('restart'), id: UpdateId });
export type RestartMessage = z.infer<typeof RestartMessage>;

export const UpdateStateMessage = z.strictObject({
  type: z.literal('updateState'),
  id: UpdateId,
  state: z.enum(['staged', 'failed']),
  reason: Reason.optional(),
});
export type UpdateStateMessage = z.infer<typeof UpdateStateMessage>;

/** The progress of a device's last update. A successful one shows as the device's new `release` instead. */
export const UpdateProgress = z.object({
  id: UpdateId,
  state: z.enum(['downloading', 'draining', 'restarting', 'failed']),
  reason: Reason.optional(),
});
export type UpdateProgress = z.infer<typeof UpdateProgress>;
