import type { Candidate } from '#store/claims.ts';

import type { FleetNode } from './fleet-node.ts';
import type { ShardBars } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';

/** A shard that needs attempts, and the machines that are barred from it. */
export interface ShardRequest {
  readonly candidate: Candidate;
  readonly job: PlaceableJob;
  /** The attempts that this round has assigned. */
  placed: number;
  readonly bars: {
    readonly devices: Set<string>;
    readonly sites: Set<string>;
    readonly owners?: ShardBars['owners'];
    alike?: ShardBars['alike'];
    readonly large?: ShardBars['large'];
  };
}

/** `startingClasses` has the machine classes in which a new shard of the job may start. */
export function barsOf(
  candidate: Candidate,
  job: PlaceableJob,
  siteOf: (device: string) => string | null,
  startingClasses: ShardBars['alike'],
): ShardRequest['bars'] {
  const sites = new Set<string>();
  if (job.demand.constraints.spread === 'site') {
    for (const device of candidate.barred) {
      const site = siteOf(device);
      if (site !== null) sites.add(site);
    }
  }
  // Once a shard has started, the store bars all machines of other classes.
  const isNew = candidate.barred.length === 0;
  return { devices: new Set(candidate.barred), sites, ...(isNew && startingClasses !== undefined ? { alike: startingClasses } : {}) };
}

/** Notes an attempt on this machine, which bars it and those like it from the shard's further attempts. */
export function addAttempt(request: ShardRequest, node: FleetNode): void {
  const { bars, job } = request;
  const { constraints, classBy: by } = job.demand;
  request.placed += 1;
  bars.devices.add(node.device);
  bars.owners?.add(node.device);
  if (constraints.spread === 'site' && node.site !== null) bars.sites.add(node.site);
  if (by !== null) bars.alike = { by, classes: new Set([node.classes[by] ?? '']) };
}

/**
 * A key for the `n`-th attempt that a shard gets in this round. Attempts with equal keys go to one machine until it is full. Null if the
 * shard has votes, so that its machine is chosen at random for it alone.
 */
export function fillingKeyOf({ job, barred, again }: Candidate, n: number): string | null {
  return again === true ? null : `${job} ${n} ${barred.join(' ')}`;
}
