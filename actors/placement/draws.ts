import type { Draw } from '#store/claims.ts';

import { divide, least } from './fair-share.ts';
import type { FleetNode } from './fleet-node.ts';
import type { Fleet } from './fleet.ts';
import { byUrgency, type OpenJob } from './job-order.ts';
import type { LeaseAhead } from './lease-ahead.ts';
import { couldServe } from './reservation.ts';

/** The most jobs of one tenant that a round examines. */
const JOBS_PER_DRAW = 64;
/**
 * How many jobs one round may fail to place, divided equally among the tenants; each was checked against all nodes. The rest wait for the
 * next round.
 */
const MISSES_PER_DRAW = 512;
/** How many shards beyond its share a round examines for each tenant. */
const SPARE = 8;

export interface Round {
  /** The free slots. */
  readonly room: number;
  /** The most shards of one draw. */
  readonly limit: number;
  readonly at: number;
  /** The machine of each spare copy that would give way to the job. */
  readonly sparesFor: (job: OpenJob) => readonly FleetNode[];
}

/** Decides how many shards of which jobs a round examines. `queueing` are the machines whose queues may take them, or yield to them. */
export function drawsOf(
  fleet: Fleet,
  ahead: LeaseAhead,
  { room, limit, at, sparesFor }: Round,
): { draws: Draw[]; queueing: Set<FleetNode> } {
  const { aside, reservation } = fleet;
  const asking = [...fleet.jobs.values()].filter((job) => !aside.has(job.job) && fleet.quotas.isWorthAsking(job));
  const byTenant = Map.groupBy(asking, ({ tenant }) => tenant);
  const misses = Math.max(1, Math.floor(MISSES_PER_DRAW / byTenant.size));
  const forQueues: Draw[] = [];
  const queueing = new Set<FleetNode>();
  const waited: OpenJob[] = [];
  aside.isThrough = true;

  const tenants = [...byTenant].flatMap(([tenant, ofTenant]) => {
    const jobs: OpenJob[] = [];
    const rivals: string[] = [];
    let [seen, missed, displaced] = [0, 0, 1];
    for (const job of ofTenant.sort(byUrgency)) {
      if (seen - missed === JOBS_PER_DRAW || missed === misses) break;
      seen += 1;
      const hasRoom = room > 0 && fleet.anyRoom(job, at);
      const wanted = ahead.wanted(job, at);
      const nodes = wanted.length > 0 ? wanted.map(({ queue }) => queue.node) : hasRoom ? [] : ahead.displacedBy(job, at);
      const spares = sparesFor(job);
      displaced = Math.min(limit, Math.max(displaced, spares.length));
      for (const node of [...nodes, ...spares]) queueing.add(node);
      if (hasRoom) reservation.foundRoom(job);
      if (wanted.length > 0) {
        const attempts = wanted.reduce((sum, queue) => sum + queue.room, hasRoom ? room : 0);
        forQueues.push({ jobs: [job.job], limit: Math.min(limit, attempts) + 1 });
      } else if (hasRoom) jobs.push(job);
      else if (nodes.length > 0) rivals.push(job.job);
      else {
        if (spares.length > 0) rivals.push(job.job);
        else {
          missed += 1;
          aside.markStuck(job.job);
        }
        if (room > 0 && reservation.foundNone(job, at, () => fleet.able(job, at).some((n) => couldServe(n, job.demand)))) waited.push(job);
      }
    }
    if (rivals.length > 0) forQueues.push({ jobs: rivals, limit: displaced });
    if (missed === seen && seen < ofTenant.length) aside.isThrough = false;
    const [first] = jobs;
    return first === undefined ? [] : [{ tenant, jobs, demand: first.demand, usage: { ...fleet.tenants.usageOf(tenant) }, limit: 0 }];
  });

  aside.seesAll = tenants.length > 0 && fleet.held.vacated === 0 && fleet.allHaveSlots();
  divide(room, tenants, ({ tenant, usage }) => fleet.shareOf(tenant, usage));
  const asked = waited.length === 0 ? null : least(waited, ({ tenant }) => fleet.shareOf(tenant));
  reservation.ask(asked);
  // Draw more than the tenant's share: some shards may not fit, and must not leave capacity unused.
  const spare = SPARE + Math.min(fleet.failed.size, limit);
  const forSlots = tenants.map(({ jobs, limit: n }) => ({ jobs: jobs.map(({ job }) => job), limit: n + spare }));
  const others = forQueues.map((draw) => ({ ...draw, jobs: draw.jobs.filter((job) => job !== asked?.job) }));
  return { draws: [...(asked === null ? [] : [{ jobs: [asked.job], limit: 1 }]), ...forSlots, ...others], queueing };
}
