import { describe } from 'vitest';

import { createMemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';

import { clusterStoreContract, entityStoreContract, type OpenedCluster, type OpenedNodes } from './cluster-store.contract.ts';

describe('the memory cluster store', () => {
  async function open(): Promise<OpenedCluster> {
    const host = virtualHost(1);
    return { ...createMemoryCluster(host.clock, 256), pass: (ms) => host.advance(ms), close: async () => undefined };
  }

  clusterStoreContract(open);
  entityStoreContract(open);
});

describe('the cluster tables of the memory database', () => {
  clusterStoreContract(async (): Promise<OpenedNodes> => {
    const host = virtualHost(1);
    const connection = createMemoryDatabase().connect();
    return { store: connection.cluster(host.clock), pass: (ms) => host.advance(ms), close: async () => connection.close() };
  });
});
