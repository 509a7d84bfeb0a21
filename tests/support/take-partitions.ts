import type { ClusterStore } from '#runtime/cluster/cluster-store.ts';
import { createMemoryDatabase, type MemoryConnection, type MemoryStoreOptions } from '#tests/support/memory-store/memory-store.ts';
import { PARTITIONS, type Store } from '#store/store.ts';

const ALL_PARTITIONS = Array.from({ length: PARTITIONS }, (_, partition) => partition);
const LEASE_MS = 60_000;

/** With this clock, the epochs of a memory database count up from 1. */
const STOPPED_CLOCK = { now: () => 0, wall: () => 0 };

export interface StoreWithCluster {
  readonly store: Store;
  readonly cluster: ClusterStore;
}

export function joinCluster(cluster: ClusterStore, id: string, leaseMs = LEASE_MS): ReturnType<ClusterStore['join']> {
  return cluster.join({ id, address: id, host: id, publicKey: '', weight: 1, reach: { rank: 1, peers: [] } }, leaseMs);
}

/**
 * Takes every free partition as a coordinator would, and returns the new epochs, which are above `minEpoch`. The coordinator then leaves
 * the cluster, so that the next call can take the partitions again. Its epochs stay valid until then.
 */
export async function takePartitions(cluster: ClusterStore, id: string, minEpoch = 0): Promise<ReadonlyMap<number, number>> {
  const member = await joinCluster(cluster, id);
  const epochs = await cluster.takeOver(member, ALL_PARTITIONS, new Map(ALL_PARTITIONS.map((partition) => [partition, minEpoch])));
  await cluster.leave(member);
  return epochs;
}

export function withCluster(connection: MemoryConnection): StoreWithCluster {
  return { store: connection.store, cluster: connection.cluster(STOPPED_CLOCK) };
}

export function memoryStoreWithCluster(options: MemoryStoreOptions = {}): StoreWithCluster {
  return withCluster(createMemoryDatabase(options).connect());
}
