import type { Demand } from './demand.ts';
import type { FleetNode } from './fleet-node.ts';
import { roomBlock, shardBlock, type ShardBars } from './hard-filters.ts';
import { score, type Preferences } from './score.ts';

/** The machine with the best score among those that have capacity and are not barred; undefined if there is none. */
export function bestMachine(
  nodes: readonly FleetNode[],
  demand: Demand,
  bars: ShardBars,
  preferencesOf: (node: FleetNode) => Preferences,
): FleetNode | undefined {
  let best: FleetNode | undefined;
  let max = Number.NEGATIVE_INFINITY;
  for (const node of nodes) {
    if (roomBlock(node, demand) !== null || shardBlock(node, bars) !== null) continue;
    const value = score(node, demand, preferencesOf(node));
    if (value > max || (value === max && best !== undefined && isMoreReliable(node, best))) {
      best = node;
      max = value;
    }
  }
  return best;
}

/** A random machine among those that have capacity and are not barred. */
export function anyMachine(nodes: readonly FleetNode[], demand: Demand, bars: ShardBars, random: () => number): FleetNode | undefined {
  const open = nodes.filter((node) => roomBlock(node, demand) === null && shardBlock(node, bars) === null);
  return open[Math.floor(random() * open.length)];
}

/**
 * Among equal machines, prefers the latest heartbeat: a dead connection is detected only seconds later, and work leased to it meanwhile is
 * lost again.
 */
function isMoreReliable(a: FleetNode, b: FleetNode): boolean {
  return a.lastSeenAt === b.lastSeenAt ? a.device < b.device : a.lastSeenAt > b.lastSeenAt;
}
