import { z } from 'zod';

import { JobId } from '../primitives.ts';
import { DEVICE_STATUSES } from './device-status.ts';

export const SAMPLE_MS = 10_000;

/** Each span is stored at its own resolution, for as long as it reaches back. */
export const HISTORY_SPANS = {
  hour: { stepMs: SAMPLE_MS, points: 360 },
  day: { stepMs: 300_000, points: 288 },
  month: { stepMs: 7_200_000, points: 360 },
} as const;
export type HistorySpan = keyof typeof HISTORY_SPANS;

const Series = z.array(z.number().nullable());

/**
 * Point `i` covers the step that starts at `from + i * stepMs`. It is null in every series if no coordinator took a sample in that step.
 * Failures are counts per step; all other values are averages over the step's samples.
 */
export const GridHistory = z.strictObject({
  from: z.number(),
  stepMs: z.number(),
  series: z.strictObject({
    /** The following series cover the whole grid. */
    devices: Series,
    cores: Series,
    coresClaimed: Series,
    gpus: Series,
    gpusBusy: Series,
    /** The following series cover the key's tenant, or all tenants for an admin key. */
    shardsPending: Series,
    shardsRunning: Series,
    tokensPerSecond: Series,
    failedAttempts: Series,
    lostAttempts: Series,
    failedCompletions: Series,
  }),
});
export type GridHistory = z.infer<typeof GridHistory>;

/**
 * The last 24 hours of a device, to the minute. A status of null means that no coordinator was running, or that it was not enrolled yet.
 */
export const DeviceAvailability = z.strictObject({
  spans: z.array(z.strictObject({ from: z.number(), to: z.number(), status: z.enum(DEVICE_STATUSES).nullable() })),
});
export type DeviceAvailability = z.infer<typeof DeviceAvailability>;

/**
 * The CPU and memory use of a connected device or of a running attempt, oldest first. A point has the average of `cores` and the peak of
 * `memoryBytes` since the point before it. For a device, `cores` is its load average.
 */
export const ResourceUse = z.strictObject({ times: z.array(z.number()), cores: Series, memoryBytes: z.array(z.number()) });
export type ResourceUse = z.infer<typeof ResourceUse>;

export const AttemptResourceUse = ResourceUse.extend({ device: z.string(), deviceName: z.string() });
export type AttemptResourceUse = z.infer<typeof AttemptResourceUse>;

/** What a device runs now. */
export const DeviceActivity = z.strictObject({
  /** The attempts of jobs that the key may see, oldest first. */
  attempts: z.array(z.strictObject({ job: JobId, shard: z.number().int(), leasedAt: z.number(), suspended: z.literal(true).optional() })),
  /** The number of attempts of other tenants and of transcriptions. */
  otherAttempts: z.number().int(),
  /** For each GPU, the memory that is reserved for attempts. Empty if the device is not connected. */
  gpuJobBytes: z.array(z.number()),
});
export type DeviceActivity = z.infer<typeof DeviceActivity>;
