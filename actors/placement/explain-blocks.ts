import { BUSY_REASONS, type DeviceReason } from '#contract/jobs/why-pending.ts';

import type { Demand } from './demand.ts';
import { type FleetNode, without } from './fleet-node.ts';
import { largeShardBlock, eligibilityBlock, roomBlock } from './hard-filters.ts';
import type { Blocks, BlocksQuestion } from './placement.protocol.ts';
import type { PlacementState } from './placement.state.ts';
import { RoomFinder } from './sharing/find-room.ts';
import { comesFirst } from './sharing/line.ts';
import { callersInTheWay } from './sharing/model-callers.ts';

/** Counts the connected devices by the reason that keeps each from a shard. Null if this coordinator is not placing the job. */
export function explainBlocks(placement: PlacementState, question: BlocksQuestion, at: number): Blocks | null {
  const { job: id, shard, machineClass } = question;
  const job = placement.jobs.get(id);
  if (job === undefined) return null;
  const { classBy: by } = job.demand;
  const alike = by === null || machineClass === null ? {} : { alike: { by, classes: new Set([machineClass]) } };
  const barred = new Map(question.barred);
  const spreads = job.demand.constraints.spread === 'site';
  const sites = new Set(spreads ? Array.from(barred.keys()).flatMap((device) => placement.siteOf(device) ?? []) : []);
  const bars = { devices: new Set(barred.keys()), sites, owners: placement.record.ownerBar(job.demand, barred.keys()), ...alike };
  const { exclusions } = placement.reputations;
  for (const device of shard === null
    ? []
    : [...placement.failed.barred(id, shard, at), ...exclusions.barred(id, shard, placement.nodes)]) {
    bars.devices.add(device);
    if (!barred.has(device)) barred.set(device, 'failed');
  }
  const connected = [...placement.nodes.keys()];
  const reasons = new Map<DeviceReason, number>();
  const busy = new Set<string>();
  let eligible = 0;
  const nodes = [...placement.nodes.values()];
  const large = placement.failed.large(id, shard);
  const blocks = placement.blocks(job, at, bars);
  for (const [n, node] of nodes.entries()) {
    const block = blocks[n] ?? largeShardBlock(node, large);
    const reason = block === 'barred' ? (barred.get(connected[n] ?? '') ?? block) : block;
    if (reason !== null && BUSY_REASONS.has(reason)) busy.add(connected[n] ?? '');
    if (reason === null) eligible += 1;
    else reasons.set(reason, (reasons.get(reason) ?? 0) + 1);
  }
  const busyNodes = nodes.filter(({ device }) => busy.has(device));
  const waiting = [...placement.waits.all()].flatMap((wait) =>
    wait.found === undefined || placement.quotas.isOverQuotaDespiteSuspensions(wait.job) ? [] : wait.job,
  );
  const ahead = waiting.filter((other) => placement.shares.compete(other, job) && comesFirst(placement.shares, other, job));
  ahead.sort((a, b) => (comesFirst(placement.shares, a, b) ? -1 : 1));
  const models = busyNodes.flatMap((node) => modelsInTheWay(node, large ?? job.demand));
  const callers = busyNodes.flatMap((node) => callersInTheWay(placement, job.demand, node));
  const holders = placement.held.countByJob(busy);
  for (const node of busyNodes)
    for (const { job: other } of placement.held.displaced.get(node) ?? []) holders.set(other, (holders.get(other) ?? 1) - 1);
  const idleSystems = idleSystemsFor(job.demand, placement.nodes.values(), at);
  return {
    reasons,
    eligible,
    connected,
    overQuota: placement.quotas.isOverQuota(job),
    holders,
    ahead: ahead.map((other) => other.job),
    obstacles: new RoomFinder(placement).obstacles({ job, demand: large ?? job.demand, since: 0 }, busyNodes),
    ...(callers.length > 0 && { callers }),
    ...(models.length > 0 && { models }),
    ...(idleSystems.size > 0 && { idleSystems }),
  };
}

function modelsInTheWay(node: FleetNode, demand: Demand): readonly string[] {
  const { models, awaited } = node.ledger;
  if (awaited !== undefined) return ['a model that requests wait for'];
  const areInTheWay = models.length > 0 && roomBlock(node, demand) !== null && roomBlock(without(node, models), demand) === null;
  return areInTheWay ? models.flatMap(({ model }) => model?.words ?? []) : [];
}

function idleSystemsFor(demand: Demand, nodes: Iterable<FleetNode>, at: number): Map<string, number> {
  const anywhere = { ...demand, environments: [], constraints: { ...demand.constraints, os: undefined } };
  const counts = new Map<string, number>();
  for (const node of nodes) {
    if (!demand.systemsIfAny.includes(node.os) || (demand.environments.length > 0 && node.layouts.length === 0)) continue;
    if ((eligibilityBlock(node, anywhere, undefined, at) ?? roomBlock(node, anywhere)) === null)
      counts.set(node.os, (counts.get(node.os) ?? 0) + 1);
  }
  return counts;
}
