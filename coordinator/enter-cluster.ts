import { hostname } from 'node:os';

import { CLUSTER_FIX } from '#contract/api/words/coordinator-words.ts';
import type { NodeRow } from '#runtime/cluster/cluster-store.ts';

import { notShared } from './not-shared.ts';
import type { Storage } from './open-storage.ts';
import { checkSharedObjects } from './shared-objects.ts';
import type { Actors } from './start-actors.ts';
import type { Startup } from './startup.ts';
import { pinPeer } from './tls.ts';

/**
 * Joins the other coordinators of the database, which must be able to reach this one at `address` by now.
 *
 * @throws GridError BAD_CONFIGURATION if they have another object store
 */
export async function enterCluster(startup: Startup, { membership, tls }: Storage, actors: Actors, address: string): Promise<void> {
  const { coordinatorId, log, shutdown } = startup;
  const { cluster, services } = actors;
  const before = await membership.nodes();
  const checkObjects = async (peers: readonly NodeRow[]): Promise<void> => {
    for (const peer of peers) pinPeer(peer.address, startup.tls, tls);
    const mark = `coordinator ${coordinatorId}`;
    const silent = await checkSharedObjects({ objects: services.objects, onDisk: startup.s3 === null, others: peers, mark });
    if (silent.length > 0) log.warn({ silent }, 'these coordinators do not answer, so their object store was not compared with this one’s');
  };
  await checkObjects(before);
  shutdown.add('cluster', () => cluster.stop());
  await cluster.start();
  const others = (await membership.nodes()).filter(({ id }) => id !== coordinatorId);
  // Of coordinators that started at the same time with different object stores, the one with the lowest id stays.
  await checkObjects(others.filter(({ id }) => id < coordinatorId && before.every((known) => known.id !== id)));
  if (cluster.standby !== null) log.error({ fix: CLUSTER_FIX }, cluster.standby);
  else if (others.length > 0) log.info({ others: others.map((other) => other.address) }, 'joined the grid of these coordinators');
  for (const warning of notShared({ ...startup, address, host: hostname() }, others)) log.warn({}, warning);
}
