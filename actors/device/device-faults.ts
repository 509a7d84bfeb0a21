import { ASK } from '#actors/ask-deadlines.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { DeviceFault, DeviceSummary } from '#contract/api/live.ts';
import { isPrivateJob, isVisibleTo } from '#contract/jobs/private-job.ts';
import type { Store } from '#store/store.ts';

const FAULTS_SHOWN_FOR_MS = 24 * 3_600_000;
const MAX_JOBS_PER_DEVICE = 5;

/**
 * Adds `faults` to each device: the recent jobs in which it failed shards that other devices then completed (overruled failures). Only the
 * jobs of `tenant` are named, or those of all tenants for null.
 */
export async function withFaults(
  { store, placement }: { readonly store: Pick<Store, 'overruledFailures'>; readonly placement: Pick<GridPlacement, 'pauses'> },
  devices: readonly DeviceSummary[],
  tenant: string | null,
  at: number,
): Promise<DeviceSummary[]> {
  const ofDevices = Map.groupBy(await store.overruledFailures(at - FAULTS_SHOWN_FOR_MS), ({ device }) => device);
  return Promise.all(
    devices.map(async (device) => {
      const counts = ofDevices.get(device.id)?.slice(0, MAX_JOBS_PER_DEVICE);
      if (counts === undefined) return device;
      const pauses = counts.some(({ isRunning }) => isRunning) ? await placement.pauses(device.id, ASK) : [];
      const faults = counts.map((count): DeviceFault => {
        const isVisible = !isPrivateJob(count.job) && isVisibleTo(tenant, count.job, count.tenant);
        const pausedUntil = Math.max(0, ...pauses.flatMap(({ job, until }) => (job === count.job ? until : [])));
        return { job: isVisible ? count.job : null, failures: count.failures, lastAt: count.at, ...(pausedUntil > 0 && { pausedUntil }) };
      });
      return { ...device, faults };
    }),
  );
}
