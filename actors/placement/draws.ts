import type { Draw } from '#store/claims.ts';

import { type Demand, slotsOf } from './demand.ts';
import type { FleetNode } from './fleet-node.ts';
import type { Fleet } from './fleet.ts';
import { roomBlock } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';
import type { LeaseAhead } from './lease-ahead.ts';
import { lanesOf } from './sharing/line.ts';

/** The most jobs of one lane that a round examines. */
const MAX_JOBS_PER_LANE = 64;
/**
 * How many jobs one round may fail to place, divided equally among the lanes; each was checked against all nodes. The rest wait for the
 * next round.
 */
const MAX_MISSES_PER_ROUND = 512;
/** How many shards beyond the free slots a round examines for each lane: some may not fit, and must not leave capacity unused. */
const EXTRA_SHARDS_PER_LANE = 8;

export interface DrawOptions {
  /** The free slots. */
  readonly room: number;
  /** The most shards of one draw. */
  readonly limit: number;
  readonly at: number;
  /** The machine of each spare copy that would give way to the job. */
  readonly sparesFor: (job: PlaceableJob) => readonly FleetNode[];
}

export interface Drawn extends Pick<DrawOptions, 'room'> {
  readonly forSlots: readonly Draw[];
  /** The draws for jobs that can queue attempts on a machine, or take room from a queue, a leased worker or a spare copy. */
  readonly forQueues: readonly Draw[];
  /**
   * The machines that need no free slot for the drawn shards: they may queue them, their queues, leased workers or spare copies may give
   * way, or a shard takes no slot.
   */
  readonly withoutSlot: ReadonlySet<FleetNode>;
}

/** Decides how many shards of which jobs a round examines. */
export function drawsOf(fleet: Fleet, ahead: LeaseAhead, { room, limit, at, sparesFor }: DrawOptions): Drawn {
  const { aside, quotas, shares } = fleet;
  const yieldsQuota = fleet.reservations.awaitingQuota();
  const asking = [...fleet.jobs.values()].filter((job) => !aside.has(job.job) && quotas.mayAllowClaim(job) && !yieldsQuota(job));
  const lanes = lanesOf(shares, asking, (job) => job);
  const misses = Math.max(1, Math.floor(MAX_MISSES_PER_ROUND / lanes.length));
  const withRoom: string[][] = [];
  const forQueues: Draw[] = [];
  const withoutSlot = new Set<FleetNode>();
  const hasRoomAnywhere = roomCheck(fleet, at);
  let isThrough = true;

  for (const lane of lanes) {
    const jobs: string[] = [];
    const jobsTakingRoom: string[] = [];
    let seen = 0;
    let missed = 0;
    let yieldedSlots = 1;
    for (const job of lane) {
      if (seen - missed === MAX_JOBS_PER_LANE || missed === misses) break;
      seen += 1;
      const hasRoom = room >= slotsOf(job.demand) && hasRoomAnywhere(job);
      if (slotsOf(job.demand) === 0) for (const node of fleet.withRoom(job, at)) withoutSlot.add(node);
      const wanted = ahead.wanted(job, at);
      const nodes = wanted.length > 0 ? wanted.map(({ queue }) => queue.node) : hasRoom ? [] : ahead.yieldingTo(job, at);
      const spares = sparesFor(job);
      yieldedSlots = Math.min(limit, Math.max(yieldedSlots, spares.length));
      for (const node of [...nodes, ...spares]) withoutSlot.add(node);
      if (wanted.length > 0) {
        const attempts = wanted.reduce((sum, queue) => sum + queue.room, hasRoom ? room : 0);
        forQueues.push({ jobs: [job.job], limit: Math.min(limit, attempts) + 1 });
      } else if (hasRoom) jobs.push(job.job);
      else if (nodes.length + spares.length > 0) jobsTakingRoom.push(job.job);
      else {
        missed += 1;
        aside.markStuck(job.job);
      }
    }
    // The shards that wait for a counted resource must not fill the draw of the person's other jobs.
    withRoom.push(...Map.groupBy(jobs, (job) => JSON.stringify(fleet.jobs.get(job)?.demand.uses)).values());
    if (jobsTakingRoom.length > 0) forQueues.push({ jobs: jobsTakingRoom, limit: yieldedSlots });
    if (missed === seen && seen < lane.length) isThrough = false;
  }

  aside.drawn({ isThrough, seesAll: withRoom.length > 0 && fleet.held.vacated === 0 && fleet.allHaveSlots() });
  const perLane = Math.min(room, Math.ceil(limit / withRoom.length)) + EXTRA_SHARDS_PER_LANE + Math.min(fleet.failed.size, limit);
  return { room, forSlots: withRoom.map((jobs) => ({ jobs, limit: perLane })), forQueues, withoutSlot };
}

/** Like `Fleet.hasRoomAnywhere`. Once a job has found no room, jobs of the same size examine only the machines that have that much free. */
function roomCheck(fleet: Fleet, at: number): (job: PlaceableJob) => boolean {
  const missed = new Map<string | undefined, { readonly demand: Demand; fitting?: FleetNode[] }>();
  return (job) => {
    const { demand } = job;
    const shape = fleet.waits.of(job.job)?.shape;
    const miss = missed.get(shape);
    if (
      miss !== undefined &&
      miss.demand.cachedMiB === demand.cachedMiB &&
      miss.demand.measured?.reservedMiB === demand.measured?.reservedMiB
    ) {
      miss.fitting ??= [...fleet.nodes.values()].filter((node) => roomBlock(node, demand) === null);
      return miss.fitting.some((node) => fleet.hasRoom(node, job, at));
    }
    if (fleet.hasRoomAnywhere(job, at)) return true;
    missed.set(shape, { demand });
    return false;
  };
}
