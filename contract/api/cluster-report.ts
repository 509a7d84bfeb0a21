import { z } from 'zod';

import { GpuBackend } from '../jobs/requirements.ts';
import { Count, DeviceId } from '../primitives.ts';

/** The GPU memory of one backend: the total, the part reserved for attempts, and the part that models and other programs use. */
export const GpuTotals = z.strictObject({
  backend: GpuBackend,
  gpus: Count,
  /** GPUs that are neither reserved for an attempt nor used by another program. */
  gpusFree: Count,
  vramBytes: Count,
  vramClaimedBytes: Count,
  vramUsedBytes: Count,
});
export type GpuTotals = z.infer<typeof GpuTotals>;

/** The capacity of one connected device, and how much of it is in use. */
export const DeviceLedger = z.strictObject({
  device: DeviceId,
  cores: z.number().nonnegative(),
  coresClaimed: z.number().nonnegative(),
  memoryBytes: Count,
  memoryClaimedBytes: Count,
  slots: Count,
  slotsFree: Count,
  gpus: z.array(GpuTotals),
});
export type DeviceLedger = z.infer<typeof DeviceLedger>;

/** The cluster: each number is the sum over `ledgers`, the connected devices. */
export const ClusterReport = z.strictObject({
  /** Enrolled and not revoked. */
  devices: Count,
  present: Count,
  ...DeviceLedger.omit({ device: true, gpus: true }).shape,
  running: Count,
  gpus: z.array(GpuTotals),
  ledgers: z.array(DeviceLedger),
});
export type ClusterReport = z.infer<typeof ClusterReport>;
