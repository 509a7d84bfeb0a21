import { mayHave, type Membership, type WorkScope } from '#contract/pools/pool-rules.ts';

import type { FleetNode } from './fleet-node.ts';

interface Group {
  /** The membership of the machine that was added last, which has the newest rules. */
  membership: Membership;
  readonly nodes: Set<FleetNode>;
}

/** The connected machines, grouped by their device pools, so that placing a job examines only the machines of its pools. */
export class PoolIndex {
  readonly #groups = new Map<string, Group>();

  add(node: FleetNode): void {
    const { membership } = node;
    const group = this.#groups.get(keyOf(node)) ?? { membership, nodes: new Set() };
    group.membership = membership;
    group.nodes.add(node);
    this.#groups.set(keyOf(node), group);
  }

  remove(node: FleetNode): void {
    const group = this.#groups.get(keyOf(node));
    group?.nodes.delete(node);
    if (group?.nodes.size === 0) this.#groups.delete(keyOf(node));
  }

  /** The groups whose machines may have the work. */
  groupsFor(work: WorkScope): ReadonlySet<FleetNode>[] {
    const groups: ReadonlySet<FleetNode>[] = [];
    for (const { membership, nodes } of this.#groups.values()) if (mayHave(membership, work)) groups.push(nodes);
    return groups;
  }
}

function keyOf({ membership }: FleetNode): string {
  return membership.pools.join();
}
