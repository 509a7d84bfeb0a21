import type { FleetNode } from '#actors/placement/fleet-node.ts';
import type { Autoscaler } from '#store/pools.ts';

import type { WaitingItem } from './waiting-work.ts';

/** How many machines an autoscaler should request, as pure functions. Times are in ms. */

/** A job counts as declined if a new machine stays idle while it waits: for `connected` ms, or for `ended` ms before it disconnects. */
const IDLE_MS = { connected: 20_000, ended: 2_000 };
/** How long a declined job gets no new machines. It then gets one at a time, because the cause may have been that one machine's. */
const DECLINED_MS = 3_600_000;
/** The most machines that are requested before the first one has shown their size. */
const MAX_MACHINES_OF_UNKNOWN_SIZE = 8;
const MAX_WATCHED_JOBS = 100;

export interface ScaledPool {
  readonly name: string;
  readonly autoscaler: Autoscaler;
  /** What the pool's next machine is expected to be like. */
  readonly sample: FleetNode | undefined;
  readonly builds: boolean;
}

/** Why the pool's machines do not help this work; null if they may. The text completes "because its machines …". */
export function whyUnserved({ name, autoscaler, sample, builds }: ScaledPool, work: WaitingItem, now: number): string | null {
  if (work.needsTrust) return 'are not trusted';
  if (work.isBuild && !builds) return `may not build environments (corpgrid pools set ${name} --temporary-builders on)`;
  if (sample !== undefined && work.capacityOf(sample) === 0) return `do not meet the requirements (corpgrid devices ${sample.device})`;
  const hasDeclined = now - (autoscaler.declined[work.job ?? ''] ?? -Infinity) < DECLINED_MS;
  return hasDeclined ? 'took none of it, as happens if their lifetime is too short, or a quorum needs another source' : null;
}

/**
 * Updates `declined` (when each job was declined) and `unused` (for each machine, since when it has been idle and which jobs waited
 * meanwhile; null once it has worked). `isWorking` has an entry for each connected device.
 */
export function observe(
  before: Autoscaler,
  isWorking: ReadonlyMap<string, boolean>,
  work: readonly WaitingItem[],
  now: number,
): Pick<Autoscaler, 'unused' | 'declined'> {
  const waiting = new Set(work.flatMap(({ job }) => job ?? []));
  const declined = new Map(Object.entries(before.declined).filter(([job, at]) => waiting.has(job) || now - at < DECLINED_MS));
  const unused = new Map<string, Autoscaler['unused'][string]>();
  for (const device of new Set([...Object.keys(before.unused), ...isWorking.keys()])) {
    const jobsToWatch = (): string[] =>
      [...waiting].filter((job) => now - (declined.get(job) ?? -Infinity) >= DECLINED_MS).slice(0, MAX_WATCHED_JOBS);
    const known = before.unused[device];
    if (known === null || isWorking.get(device) === true) {
      if (isWorking.has(device)) unused.set(device, null);
      continue;
    }
    const { since, jobs } = { since: known?.since ?? now, jobs: known?.jobs.filter((job) => waiting.has(job)) ?? [] };
    const hasIdledTooLong = before.seenAt - since >= IDLE_MS[isWorking.has(device) ? 'connected' : 'ended'];
    if (hasIdledTooLong) for (const job of jobs) declined.set(job, now);
    if (isWorking.has(device))
      unused.set(device, hasIdledTooLong || jobs.length === 0 ? { since: now, jobs: jobsToWatch() } : { since, jobs });
  }
  return { unused: Object.fromEntries(unused), declined: Object.fromEntries(declined) };
}

/** @param work what the pool's machines may serve */
export function machinesWanted({ autoscaler, sample }: ScaledPool, work: readonly WaitingItem[]): number {
  const { max, requested, machines, unused, declined } = autoscaler;
  // Another machine would stay idle too.
  if (Object.values(unused).some((one) => one !== null)) return 0;
  // The requests for a model, which have no job, and a declined job get at most one machine.
  const machinesPerItem = work.map((one) =>
    Math.min(one.count / (sample ? one.capacityOf(sample) : 1), one.job === undefined || one.job in declined ? 1 : Infinity),
  );
  // The 1e-9 keeps a rounding error from adding a machine.
  const needed = Math.min(
    Math.ceil(machinesPerItem.reduce((sum, one) => sum + one, 0) - 1e-9),
    sample ? Infinity : MAX_MACHINES_OF_UNKNOWN_SIZE,
  );
  return Math.max(0, Math.min(needed, max - machines) - requested);
}
