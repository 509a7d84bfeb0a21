import { z } from 'zod';

import { Count, DeviceId, JobId, Sha256 } from '../primitives.ts';

/** `GET /api/trust`. Lists are newest first unless they say otherwise, and have at most `MAX_TRUST_ROWS` entries. */

export const MAX_TRUST_ROWS = 500;
/** The number of most recent jobs from which disagreements and shard audits are read. */
export const TRUST_JOBS = 200;

const OfShard = { job: JobId, jobName: z.string(), shard: Count };

export const TrustReport = z.strictObject({
  /** The names of the devices that the report mentions, by id. */
  names: z.record(DeviceId, z.string()),
  /** One entry per device and module or model: quarantines first, then by strikes, then the lowest reputation. */
  reputations: z.array(
    z.strictObject({
      device: DeviceId,
      /** The hash of the module or of the model file. */
      app: Sha256,
      /** The name of the model, or of the newest job with this module; null if neither is known. */
      appName: z.string().nullable(),
      /** The estimated probability that the device's next result is right. */
      belief: z.number(),
      results: Count,
      strikes: Count,
      /** Why the device gets no work of this module or model; null if it does. */
      quarantine: z.string().nullable(),
      updatedAt: z.number(),
    }),
  ),
  /** Over all reputations, including those beyond the limit. */
  totals: z.strictObject({ reputations: Count, quarantines: Count }),
  /** Shards on which devices voted for different outputs. */
  disagreements: z.array(
    z.strictObject({
      ...OfShard,
      /** The hash of the accepted output; null while there is none. */
      accepted: Sha256.nullable(),
      votes: z.array(z.strictObject({ device: DeviceId, output: Sha256 })),
    }),
  ),
  /** Shards that a trusted device ran again: by chance (`audit`), or because the votes decided nothing (`dispute`). */
  shardAudits: z.array(
    z.strictObject({
      ...OfShard,
      reason: z.enum(['audit', 'dispute']),
      at: z.number(),
      /** The devices whose votes were wrong; null while the audit has no result. */
      wrong: z.array(DeviceId).nullable(),
    }),
  ),
  /** Completions that other devices computed again. */
  completionAudits: z.array(
    z.strictObject({
      /** The name of its receipt. */
      completion: z.string(),
      model: z.string(),
      device: DeviceId,
      verdict: z.enum(['right', 'wrong', 'disputed', 'impossible']),
      why: z.string(),
      auditors: z.array(DeviceId),
      at: z.number(),
    }),
  ),
});
export type TrustReport = z.infer<typeof TrustReport>;
