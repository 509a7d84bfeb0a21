import { movesOf } from './assignment.ts';
import type { ClusterStore, NodeIncarnation, NodeRow, PartitionRow } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';
import type { Router } from './router.ts';

/**
 * The partitions of this node: free -> activating -> active -> draining -> free, or at any time lost.
 *
 * Each poll compares the database with the assignment by rendezvous hashing (assignment.ts). The node takes partitions that are free or
 * whose owner is dead, activates their hosts, and then notifies the others. It hands over partitions of other nodes in batches: it stops
 * admitting messages, lets the hosts finish, frees the rows, and then notifies the others. The rows ensure that a new owner never starts
 * while the old one still works.
 *
 * A partition whose takeover or handover fails is forgotten here but stays ours by its row. The next poll treats it as just taken: it is
 * activated, and handed over again if it still belongs to another node.
 */
export interface Ownership {
  /** The epochs of the active partitions. It is always the same map object. */
  readonly active: ReadonlyMap<number, number>;
  /**
   * Acts on a fresh database state; `seen` are the highest epochs that any node knows. Resolves when the taken partitions are active. Calls
   * must not overlap, so that the state is never older than this node's last takeover.
   */
  reconcile(
    member: NodeIncarnation,
    nodes: readonly NodeRow[],
    partitions: readonly PartitionRow[],
    seen: ReadonlyMap<number, number>,
  ): Promise<void>;
  /** Hands over all partitions, because this node is leaving. */
  handOffAll(member: NodeIncarnation): Promise<void>;
  /** Called when this incarnation has ended. Nothing may be used or written any more. */
  loseAll(): Promise<void>;
}

export interface OwnershipOptions {
  readonly store: ClusterStore;
  /** For each kind of entity, what runs those entities on this node. */
  readonly hosts: ReadonlyMap<string, EntityHost>;
  readonly router: Pick<Router, 'setLocal' | 'learn'>;
  /** Called when these partitions have become active. */
  readonly onOwned: (member: NodeIncarnation, epochs: ReadonlyMap<number, number>) => void;
  /** Called after partitions were released in the database. */
  readonly onFreed: () => void;
}

/** The number of partitions that are handed over at once. The node's other partitions keep running meanwhile. */
const HANDOVER_BATCH_SIZE = 64;

export function createOwnership({ store, hosts, router, onOwned, onFreed }: OwnershipOptions): Ownership {
  /** The epochs of all partitions that this node holds in memory; `active` is the subset that admits messages. */
  const held = new Map<number, number>();
  const active = new Map<number, number>();
  let handingOff: Promise<void> | undefined;
  /** The number of lost incarnations. */
  let losses = 0;

  async function activate(member: NodeIncarnation, epochs: ReadonlyMap<number, number>): Promise<void> {
    if (epochs.size === 0) return;
    for (const [partition, epoch] of epochs) {
      held.set(partition, epoch);
      router.setLocal(partition, { epoch, phase: 'activating' });
    }
    try {
      await Promise.all([...hosts.values()].map((host) => host.activate(epochs)));
    } catch (error) {
      await drop([...epochs].filter(([p, e]) => held.get(p) === e).map(([p]) => p));
      throw error;
    }
    const open = new Map([...epochs].filter(([partition, epoch]) => held.get(partition) === epoch));
    for (const [partition, epoch] of open) {
      active.set(partition, epoch);
      router.setLocal(partition, { epoch, phase: 'active' });
    }
    if (open.size > 0) onOwned(member, open);
  }

  async function drop(partitions: readonly number[]): Promise<void> {
    if (partitions.length === 0) return;
    for (const partition of partitions) {
      held.delete(partition);
      active.delete(partition);
      router.setLocal(partition, null);
    }
    await Promise.all([...hosts.values()].map((host) => host.deactivate(partitions, 'lost')));
  }

  async function handOff(member: NodeIncarnation, partitions: readonly number[]): Promise<void> {
    for (let at = 0; at < partitions.length; at += HANDOVER_BATCH_SIZE) {
      const batch = new Map(
        partitions.slice(at, at + HANDOVER_BATCH_SIZE).flatMap((partition) => {
          const epoch = active.get(partition);
          return epoch === undefined ? [] : [[partition, epoch] as const];
        }),
      );
      for (const [partition, epoch] of batch) {
        active.delete(partition);
        router.setLocal(partition, { epoch, phase: 'draining' });
      }
      try {
        await Promise.all([...hosts.values()].map((host) => host.deactivate([...batch.keys()], 'handed-off')));
        await store.release(member, batch);
      } catch (error) {
        await drop([...batch].filter(([p, e]) => held.get(p) === e).map(([p]) => p));
        throw error;
      }
      for (const [partition, epoch] of batch) {
        if (held.get(partition) !== epoch) continue;
        held.delete(partition);
        router.setLocal(partition, null);
        router.learn(partition, epoch, null);
      }
      onFreed();
    }
  }

  /**
   * A database that lost its last commits may give us a partition at an epoch below one that was issued since. Peers that have seen the
   * higher epoch would ignore us, so the partition is freed and taken again above both.
   */
  async function releaseOutdated(
    member: NodeIncarnation,
    rows: readonly PartitionRow[],
    seen: ReadonlyMap<number, number>,
  ): Promise<readonly PartitionRow[]> {
    const behind = rows.filter((row) => row.epoch < (seen.get(row.id) ?? 0) && isOwner(member, row));
    if (behind.length === 0) return rows;
    const outdated = new Map(behind.map(({ id, epoch }) => [id, epoch]));
    await store.release(member, outdated);
    return rows.map((row) => (outdated.has(row.id) ? { ...row, owner: null } : row));
  }

  return {
    active,
    async reconcile(member, nodes, rows, seen) {
      const before = losses;
      const partitions = await releaseOutdated(member, rows, seen);
      const alive = new Map(nodes.map((node) => [node.id, node.incarnation]));
      const kept: number[] = [];
      /** Partitions that were taken earlier, but whose reply was lost or whose activation or handover failed. */
      const forgotten: [number, number][] = [];
      for (const row of partitions) {
        const { id, epoch, owner } = row;
        if (!isOwner(member, row)) router.learn(id, epoch, owner !== null && alive.get(owner.id) === owner.incarnation ? owner.id : null);
        else if (held.get(id) === epoch) kept.push(id);
        else forgotten.push([id, epoch]);
      }
      if (handingOff === undefined && kept.length < held.size) await drop([...held.keys()].filter((p) => !kept.includes(p)));
      // Most grids have one coordinator, and most of its polls find nothing to do.
      if (nodes.length === 1 && kept.length === partitions.length && handingOff === undefined) return;
      const { take, give } = movesOf(member.id, nodes, partitions);
      const taken = new Map(await store.takeOver(member, take, seen));
      // Partitions that were taken for an incarnation that has since ended are free again, or belong to another node.
      if (losses > before) return;
      if (handingOff === undefined) for (const [p, epoch] of forgotten) if (!held.has(p)) taken.set(p, epoch);
      const giving = give.filter((p) => active.has(p));
      if (giving.length > 0) handingOff ??= handOff(member, giving).finally(() => (handingOff = undefined));
      // Wait for both, even if one fails, so that the next poll overlaps neither.
      for (const outcome of await Promise.allSettled([activate(member, taken), handingOff])) {
        if (outcome.status === 'rejected') throw outcome.reason;
      }
    },
    async handOffAll(member) {
      // The caller of that handover receives its error.
      await handingOff?.catch(() => {});
      handingOff = handOff(member, [...active.keys()]).finally(() => (handingOff = undefined));
      await handingOff;
    },
    loseAll() {
      losses += 1;
      return drop([...held.keys()]);
    },
  };
}

function isOwner({ id, incarnation }: NodeIncarnation, { owner }: PartitionRow): boolean {
  return owner?.id === id && owner.incarnation === incarnation;
}
