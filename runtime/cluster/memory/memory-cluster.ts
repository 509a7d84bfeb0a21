import type { Clock } from '#runtime/actor/host.ts';

import type { ClusterStore, DueTimer, EntityStore, NewNode, NodeIncarnation, NodeRow, PartitionRow, TimerStore } from '../cluster-store.ts';
import { statusWith } from '../cluster-store.ts';

/** The cluster's tables in memory, for the simulation and for `corpgrid/actors`. */
export interface MemoryCluster {
  readonly store: ClusterStore;
  readonly entities: EntityStore;
  readonly timers: TimerStore;
  /** The time until the earliest timer; Infinity without one. */
  readonly untilNextTimerMs: () => number;
}

interface Node extends NewNode {
  incarnation: number;
  status: NodeRow['status'] | 'gone';
  leaseUntil: number;
}

interface StoredTimer extends DueTimer {
  readonly dueAt: number;
}

/** `clock` is the database's. As in PostgreSQL, only its wall clock counts. */
export function createMemoryCluster(clock: Clock, count: number): MemoryCluster {
  const nodes = new Map<string, Node>();
  const partitions = Array.from({ length: count }, (_, id): PartitionRow => ({ id, epoch: 0, owner: null }));
  const rows = new Map<string, { epoch: number; version: number; state: Uint8Array | null }>();
  const timers = new Map<string, StoredTimer>();
  let versions = 0;

  function alive(member: NodeIncarnation | null): Node | undefined {
    const node = member === null ? undefined : nodes.get(member.id);
    if (node === undefined || node.incarnation !== member?.incarnation) return undefined;
    return node.status !== 'gone' && node.leaseUntil > clock.wall() ? node : undefined;
  }

  /** The node of this incarnation, unless that was ended. Its lease may have expired. */
  function current({ id, incarnation }: NodeIncarnation): Node | undefined {
    const node = nodes.get(id);
    return node?.incarnation === incarnation && node.status !== 'gone' ? node : undefined;
  }

  function isAt(partition: number, epoch: number): boolean {
    return partitions[partition]?.epoch === epoch;
  }

  const keyOf = (...parts: string[]): string => JSON.stringify(parts);

  return {
    store: {
      async join(node, ttlMs) {
        for (const [id, other] of nodes) {
          if (id !== node.id && other.address === node.address && other.host === node.host) nodes.delete(id);
        }
        const incarnation = (nodes.get(node.id)?.incarnation ?? 0) + 1;
        nodes.set(node.id, { ...node, incarnation, status: statusWith(node.reach), leaseUntil: clock.wall() + ttlMs });
        const othersLapsed = partitions.some(({ owner }) => owner !== null && current(owner) !== undefined && alive(owner) === undefined);
        return { id: node.id, incarnation, othersLapsed };
      },
      async renew(member, ttlMs) {
        const node = current(member);
        if (node !== undefined) node.leaseUntil = clock.wall() + ttlMs;
        return node !== undefined;
      },
      async report(member, reach) {
        const node = current(member);
        if (node !== undefined) nodes.set(node.id, { ...node, reach, status: statusWith(reach) });
      },
      async drain(member) {
        const node = current(member);
        if (node !== undefined) node.status = 'draining';
      },
      async leave(member) {
        const node = current(member);
        if (node !== undefined) node.status = 'gone';
      },
      async expire(member, renewal) {
        const node = current(member);
        if (node === undefined || (renewal !== undefined && renewal !== String(node.leaseUntil))) return false;
        node.status = 'gone';
        return true;
      },
      async nodes() {
        return [...nodes.values()]
          .flatMap(({ leaseUntil, status, ...node }): NodeRow[] =>
            status !== 'gone' && alive(node) !== undefined ? [{ ...node, status, renewal: String(leaseUntil) }] : [],
          )
          .sort((a, b) => (a.id < b.id ? -1 : 1));
      },
      async partitions() {
        return [...partitions];
      },
      async takeOver(member, wanted, seen) {
        const taken = new Map<number, number>();
        if (alive(member) === undefined) return taken;
        for (const id of wanted) {
          const row = partitions[id];
          if (row === undefined || alive(row.owner) !== undefined) continue;
          const lapsed = row.owner && current(row.owner);
          if (lapsed) lapsed.status = 'gone';
          const epoch = Math.max(row.epoch + 1, clock.wall(), (seen?.get(id) ?? 0) + 1);
          partitions[id] = { id, epoch, owner: { id: member.id, incarnation: member.incarnation } };
          taken.set(id, epoch);
        }
        return taken;
      },
      async release(member, epochs) {
        for (const [id, epoch] of epochs) {
          const row = partitions[id];
          if (row?.epoch === epoch && row.owner?.id === member.id && row.owner.incarnation === member.incarnation) {
            partitions[id] = { ...row, owner: null };
          }
        }
      },
    },
    entities: {
      async claim({ kind, id }, epoch) {
        const key = keyOf(kind, id);
        const row = rows.get(key) ?? { epoch, version: 0, state: null };
        if (row.epoch > epoch) return null;
        rows.set(key, { ...row, epoch });
        return { version: row.version, state: row.state && Uint8Array.from(row.state) };
      },
      async write({ kind, id }, { epoch, version }, state) {
        const row = rows.get(keyOf(kind, id));
        if (row?.epoch !== epoch || row.version !== version) return false;
        rows.set(keyOf(kind, id), { epoch, version: version + 1, state: Uint8Array.from(state) });
        return true;
      },
    },
    untilNextTimerMs: () => [...timers.values()].reduce((first, { dueAt }) => Math.min(first, dueAt), Infinity) - clock.wall(),
    timers: {
      async set({ entity, timer, inMs, payload }, epoch) {
        if (!isAt(entity.partition, epoch)) return null;
        const key = keyOf(entity.kind, entity.id, timer);
        const version = (versions += 1);
        timers.set(key, { entity, timer, version, payload: Uint8Array.from(payload), dueAt: clock.wall() + inMs });
        return version;
      },
      async cancel({ kind, id, partition }, timer, epoch) {
        return isAt(partition, epoch) && timers.delete(keyOf(kind, id, timer));
      },
      async due(epochs, limit) {
        return [...timers.values()]
          .filter(({ entity, dueAt }) => dueAt <= clock.wall() && isAt(entity.partition, epochs.get(entity.partition) ?? -1))
          .sort((a, b) => a.dueAt - b.dueAt)
          .slice(0, limit)
          .map(({ entity, timer, version, payload }) => ({ entity, timer, version, payload: Uint8Array.from(payload) }));
      },
      async done({ entity, timer, version }) {
        const key = keyOf(entity.kind, entity.id, timer);
        if (timers.get(key)?.version === version) timers.delete(key);
      },
    },
  };
}
