import { z } from 'zod';

import { JobId } from '../primitives.ts';

/** What the grid delivered. docs/operate/usage.md defines the figures. Days are UTC, and times are milliseconds since 1970. */

export const DAY_MS = 86_400_000;

export function dayStart(time: number): number {
  return time - (time % DAY_MS);
}

export const USAGE_GROUPINGS = ['tenant', 'key', 'pool', 'device', 'day'] as const;

/** The name of the row for devices outside all pools. A pool's name has no spaces. */
export const NO_POOL = 'no pool';

const Time = z.coerce
  .number()
  .int()
  .min(0)
  .max(Date.UTC(10_000, 0, 1));
const Name = z.string().min(1).max(200);

export const UsageTotalsQuery = z.strictObject({
  by: z.enum(USAGE_GROUPINGS).default('tenant'),
  /** Rounded down to the start of its day. */
  from: Time.default(0),
  /** The exclusive end of the period, rounded up to the start of a day. Default: the end of today. */
  to: Time.optional(),
  tenant: Name.optional(),
  /** A key's name or id. */
  key: Name.optional(),
  pool: Name.optional(),
  /** A device's id, id prefix or name. */
  device: Name.optional(),
});
export type UsageTotalsQuery = z.output<typeof UsageTotalsQuery>;

const Price = z.number().min(0).max(1e9).default(0);

export const Prices = z.strictObject({
  currency: z.string().regex(/^[A-Z]{3}$/, 'expected a currency code of three capital letters, such as EUR'),
  coreHour: Price,
  gpuHour: Price,
  millionPromptTokens: Price,
  millionCompletionTokens: Price,
});
export type Prices = z.output<typeof Prices>;

/** Omitted fields stay unchanged. */
export const PricesChange = z
  .strictObject({
    currency: Prices.shape.currency,
    coreHour: Price.unwrap(),
    gpuHour: Price.unwrap(),
    millionPromptTokens: Price.unwrap(),
    millionCompletionTokens: Price.unwrap(),
  })
  .partial();
export type PricesChange = z.output<typeof PricesChange>;

export const UsageFigures = z.strictObject({
  /** Results of shards. A shard that two devices computed counts twice. */
  shards: z.number(),
  coreHours: z.number(),
  gpuHours: z.number(),
  /** Lost to interruptions, and not part of `coreHours` and `gpuHours`. */
  lostCoreHours: z.number(),
  lostGpuHours: z.number(),
  /** Requests to models. */
  requests: z.number(),
  promptTokens: z.number(),
  completionTokens: z.number(),
  /** The monetary value of this usage at the current prices; null if none are set. */
  worth: z.number().nullable(),
});
export type UsageFigures = z.infer<typeof UsageFigures>;

export const UsageTotalsRow = z.strictObject({
  /** The name of the tenant, key, pool or device, or a date such as `2026-12-01`. */
  name: z.string(),
  /** Only for a device. */
  id: z.string().optional(),
  /** Only for a key. */
  tenant: z.string().optional(),
  ...UsageFigures.shape,
});
export type UsageTotalsRow = z.infer<typeof UsageTotalsRow>;

export const UsageTotals = z.strictObject({
  by: z.enum(USAGE_GROUPINGS),
  from: z.number(),
  to: z.number(),
  prices: Prices.nullable(),
  /** A device in several pools counts in the row of each, but once here. */
  total: UsageFigures,
  /** Days in order; others by core-hours and then tokens, the most first. What has no usage has no row. */
  rows: z.array(UsageTotalsRow),
});
export type UsageTotals = z.infer<typeof UsageTotals>;

export const DeviceHistoryQuery = z.strictObject({
  offset: z.coerce.number().int().min(0).max(1_000_000).default(0),
  limit: z.coerce.number().int().min(1).max(1_000).default(50),
});

/** What a device did on one day for one job, or with one model for one key. */
export const DeviceHistoryRow = z.strictObject({
  /** When the last of that work ended. */
  lastAt: z.number(),
  tenant: z.string(),
  /** The key's name. */
  key: z.string(),
  /** `name` is null if the job was deleted. */
  job: z.strictObject({ id: JobId, name: z.string().nullable() }).nullable(),
  model: z.string().nullable(),
  ...UsageFigures.shape,
});
export type DeviceHistoryRow = z.infer<typeof DeviceHistoryRow>;
