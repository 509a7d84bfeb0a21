import type { Clock } from '#runtime/actor/host.ts';
import { type ClusterStore, type NodeIncarnation, type NodeRow, type PartitionRow, statusWith } from '#runtime/cluster/cluster-store.ts';

import type { MemoryNode, Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

/**
 * Membership and partition ownership in the memory database, with the same isolation as its other tables: a takeover waits for writes at
 * the old epoch, and a failover that loses commits loses these too. `clock` is the database's clock.
 */
export function memoryClusterStore(connection: Connection, tables: Tables, clock: Clock): ClusterStore {
  const { nodes, owners, epochs } = tables;
  /** The rows that were returned last. Every node polls each second and they rarely change, so they are reused. */
  const rows = new Map<number, PartitionRow>();

  /** Whether this incarnation has not been declared gone. Its lease may have expired. */
  function isCurrent(member: NodeIncarnation): boolean {
    const node = nodes.get(member.id);
    return node?.incarnation === member.incarnation && node.status !== 'gone';
  }

  function isAlive(member: NodeIncarnation): boolean {
    return isCurrent(member) && (nodes.get(member.id)?.leaseUntil ?? 0) > clock.wall();
  }

  const isLapsed = (member: NodeIncarnation): boolean => isCurrent(member) && !isAlive(member);

  /** Updates the row of this incarnation, unless it is gone or `how` returns null. Returns whether it did. */
  function change(method: string, member: NodeIncarnation, how: (node: MemoryNode) => MemoryNode | null): Promise<boolean> {
    return connection.transaction(method, async (tx) => {
      await tx.statement();
      await tx.lock('node', [member.id], 'no key update');
      const node = nodes.get(member.id);
      if (node?.incarnation !== member.incarnation || node.status === 'gone') return false;
      const changed = how(node);
      if (changed !== null) tx.put(nodes, member.id, changed);
      return changed !== null;
    });
  }

  async function lockPartitions(tx: Transaction, partitions: Iterable<number>): Promise<readonly number[]> {
    const sorted = [...partitions].sort((a, b) => a - b);
    await tx.statement();
    await tx.lock('partition', sorted, 'update');
    await tx.statement();
    return sorted;
  }

  /** Marks owners with an expired lease as gone, and returns their ids. An owner that renewed while this waited for the lock is kept. */
  async function endLapsed(tx: Transaction, partitions: readonly number[]): Promise<ReadonlySet<string>> {
    const lapsed = new Map(
      partitions.flatMap((id) => owners.get(id) ?? []).flatMap((owner) => (isLapsed(owner) ? [[owner.id, owner]] : [])),
    );
    if (lapsed.size === 0) return new Set();
    await tx.lock('node', [...lapsed.keys()].sort(), 'no key update');
    const ended = new Set<string>();
    for (const [id, owner] of lapsed) {
      const node = nodes.get(id);
      if (node === undefined || !isLapsed(owner)) continue;
      tx.put(nodes, id, { ...node, status: 'gone' });
      ended.add(id);
    }
    await tx.statement();
    return ended;
  }

  return {
    join: (node, ttlMs) =>
      connection.transaction('join', async (tx) => {
        await tx.statement();
        for (const { id, address, host } of nodes.values()) {
          if (id !== node.id && address === node.address && host === node.host) tx.remove(nodes, id);
        }
        await tx.statement();
        await tx.lock('node', [node.id], 'no key update');
        const incarnation = (nodes.get(node.id)?.incarnation ?? 0) + 1;
        tx.put(nodes, node.id, { ...node, incarnation, status: statusWith(node.reach), leaseUntil: clock.wall() + ttlMs });
        return { id: node.id, incarnation, othersLapsed: [...owners.values()].some(isLapsed) };
      }),
    renew: (member, ttlMs) => change('renew', member, (node) => ({ ...node, leaseUntil: clock.wall() + ttlMs })),
    report: async (member, reach) => void (await change('report', member, (node) => ({ ...node, reach, status: statusWith(reach) }))),
    drain: async (member) => void (await change('drain', member, (node) => ({ ...node, status: 'draining' }))),
    leave: async (member) => void (await change('leave', member, (node) => ({ ...node, status: 'gone' }))),
    expire: (member, renewal) =>
      change('expire', member, (node) =>
        renewal === undefined || renewal === String(node.leaseUntil) ? { ...node, status: 'gone' } : null,
      ),
    nodes: () =>
      connection.read('nodes', () =>
        [...nodes.values()]
          .flatMap(({ leaseUntil, status, ...node }): NodeRow[] =>
            status !== 'gone' && isAlive(node) ? [{ ...node, status, renewal: String(leaseUntil) }] : [],
          )
          .sort((a, b) => (a.id < b.id ? -1 : 1)),
      ),
    partitions: () =>
      connection.read('partitions', () => {
        for (const [id, epoch] of epochs) {
          const owner = owners.get(id) ?? null;
          const known = rows.get(id);
          if (known?.epoch !== epoch || known.owner !== owner) rows.set(id, { id, epoch, owner });
        }
        return [...rows.values()];
      }),
    async takeOver(member, partitions, seen) {
      if (partitions.length === 0) return new Map();
      return connection.transaction('takeOver', async (tx) => {
        const taken = new Map<number, number>();
        const locked = await lockPartitions(tx, partitions);
        if (!isAlive(member)) return taken;
        const ended = await endLapsed(tx, locked);
        for (const id of locked) {
          const [before, owner] = [epochs.get(id), owners.get(id)];
          if (before === undefined || !isAlive(member) || (owner && isCurrent(owner) && !ended.has(owner.id))) continue;
          const epoch = Math.max(before + 1, clock.wall(), (seen?.get(id) ?? 0) + 1);
          tx.put(epochs, id, epoch);
          tx.put(owners, id, { id: member.id, incarnation: member.incarnation });
          taken.set(id, epoch);
        }
        return taken;
      });
    },
    async release(member, held) {
      if (held.size === 0) return;
      await connection.transaction('release', async (tx) => {
        for (const id of await lockPartitions(tx, held.keys())) {
          const owner = owners.get(id);
          if (owner?.id === member.id && owner.incarnation === member.incarnation && epochs.get(id) === held.get(id)) tx.remove(owners, id);
        }
      });
    },
  };
}
