import { movesOf } from './assignment.ts';
import type { ClusterStore, NodeLife, NodeRow, PartitionRow } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';
import type { Router } from './router.ts';

/**
 * The partitions of this node: free -> activating -> active -> draining -> free, or at any time lost.
 *
 * Each look compares what the database says with what the hash wants: takes what is free or left by the dead, wakes its hosts,
 * and then tells the others; hands off what is another node's, in batches: stops admitting, lets the hosts finish, frees the
 * rows, and then wakes the others. Never does the new owner begin while the old one still works: it is the rows that say so.
 *
 * Whatever fails on the way, in taking or in handing off, is forgotten here and stays ours by its row. So the next look finds it
 * as if it had just been taken: it is woken, and handed off again if it still is another node's.
 */
export interface Ownership {
  /** Active partitions, by their epochs. The same map for ever. */
  readonly active: ReadonlyMap<number, number>;
  /**
   * Acts on what the database said just now; `seen` are the highest epochs that anybody has heard of. Settles when what was
   * taken is active. One call at a time: what the database says is then never older than what was taken here.
   */
  reconcile(
    life: NodeLife,
    nodes: readonly NodeRow[],
    partitions: readonly PartitionRow[],
    seen: ReadonlyMap<number, number>,
  ): Promise<void>;
  /** Hands everything off: no node is there to take it, or this one leaves. */
  handOffAll(life: NodeLife): Promise<void>;
  /** This life is over: nothing may be used or written any more. */
  loseAll(): Promise<void>;
}

export interface OwnershipOptions {
  readonly store: ClusterStore;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  readonly router: Pick<Router, 'setLocal' | 'learn'>;
  /** These are active from now on. */
  readonly onOwned: (life: NodeLife, epochs: ReadonlyMap<number, number>) => void;
  /** Rows were freed. */
  readonly onFreed: () => void;
}

/** So many partitions are handed off at once: the others of a node go on while a batch rests. */
const BATCH = 64;

export function createOwnership({ store, hosts, router, onOwned, onFreed }: OwnershipOptions): Ownership {
  /** Everything that this node holds in memory, by its epoch; `active` is the part that is open. */
  const held = new Map<number, number>();
  const active = new Map<number, number>();
  let handingOff: Promise<void> | undefined;
  /** Lives that were lost. */
  let losses = 0;

  async function activate(life: NodeLife, epochs: ReadonlyMap<number, number>): Promise<void> {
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
    if (open.size > 0) onOwned(life, open);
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

  async function handOff(life: NodeLife, partitions: readonly number[]): Promise<void> {
    for (let at = 0; at < partitions.length; at += BATCH) {
      const batch = new Map(
        partitions.slice(at, at + BATCH).flatMap((partition) => {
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
        await store.release(life, batch);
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
   * A database that lost its last commits may say that a partition is ours at an epoch below what was given since. Nobody who
   * has seen the higher one obeys us then: it is freed here, and taken anew above both.
   */
  async function claimAgain(
    life: NodeLife,
    rows: readonly PartitionRow[],
    seen: ReadonlyMap<number, number>,
  ): Promise<readonly PartitionRow[]> {
    const behind = rows.filter((row) => row.epoch < (seen.get(row.id) ?? 0) && isOf(life, row));
    if (behind.length === 0) return rows;
    const outdated = new Map(behind.map(({ id, epoch }) => [id, epoch]));
    await store.release(life, outdated);
    return rows.map((row) => (outdated.has(row.id) ? { ...row, owner: null } : row));
  }

  return {
    active,
    async reconcile(life, nodes, rows, seen) {
      const before = losses;
      const partitions = await claimAgain(life, rows, seen);
      const alive = new Map(nodes.map((node) => [node.id, node.incarnation]));
      const kept: number[] = [];
      /** Taken before, and the answer was lost, or it could not be woken or handed off then. */
      const forgotten: [number, number][] = [];
      for (const row of partitions) {
        const { id, epoch, owner } = row;
        if (!isOf(life, row)) router.learn(id, epoch, owner !== null && alive.get(owner.id) === owner.incarnation ? owner.id : null);
        else if (held.get(id) === epoch) kept.push(id);
        else forgotten.push([id, epoch]);
      }
      if (handingOff === undefined && kept.length < held.size) await drop([...held.keys()].filter((p) => !kept.includes(p)));
      // Most grids have one coordinator, and most of its looks find nothing to do.
      if (nodes.length === 1 && kept.length === partitions.length && handingOff === undefined) return;
      const { take, give } = movesOf(life.id, nodes, partitions);
      const taken = new Map(await store.takeOver(life, take, seen));
      // What was taken for a life that ended meanwhile is free again, or another node's.
      if (losses > before) return;
      if (handingOff === undefined) for (const [p, epoch] of forgotten) if (!held.has(p)) taken.set(p, epoch);
      const giving = give.filter((p) => active.has(p));
      if (giving.length > 0) handingOff ??= handOff(life, giving).finally(() => (handingOff = undefined));
      // The next look must not begin beside either of them, even when one has failed.
      for (const outcome of await Promise.allSettled([activate(life, taken), handingOff])) {
        if (outcome.status === 'rejected') throw outcome.reason;
      }
    },
    async handOffAll(life) {
      // Whoever waits for that one hears of its failure.
      await handingOff?.catch(() => {});
      handingOff = handOff(life, [...active.keys()]).finally(() => (handingOff = undefined));
      await handingOff;
    },
    loseAll() {
      losses += 1;
      return drop([...held.keys()]);
    },
  };
}

function isOf({ id, incarnation }: NodeLife, { owner }: PartitionRow): boolean {
  return owner?.id === id && owner.incarnation === incarnation;
}
