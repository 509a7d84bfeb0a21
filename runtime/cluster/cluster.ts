import { pause } from '#runtime/actor/pause.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import type { SocketLike } from '#runtime/link/socket.ts';

import { CLUSTER_TIMES, type ClusterOptions } from './cluster-options.ts';
import type { NodeIncarnation, NodeRow } from './cluster-store.ts';
import { ClusterView } from './cluster-view.ts';
import type { InboundContact } from './inbound-contact.ts';
import { Membership } from './membership.ts';
import type { RemoteActors } from './remote-actors.ts';
import type { RouterCounts } from './router.ts';
import type { StorageHealth } from './storage-health.ts';

/** How long `start` waits on standby. By then the node knows whether its links work, and whether unreachable nodes are dead. */
const START_MS = 8_000;
const START_POLL_MS = 20;

/** This process as a node of a cluster. membership.ts describes its states. */
export interface Cluster {
  readonly id: string;
  /** Joins the cluster. Resolves when this node's initial partitions are active, or after 8 s on standby. */
  start(): Promise<void>;
  /** The epoch of every partition whose owner is known. Any node may make claims and other writes under an owner's epoch. */
  readonly epochs: ReadonlyMap<number, number>;
  /** Makes the partition's owner take it again at an epoch above `epoch`, unless the database has that epoch by then. */
  raiseEpoch(partition: number, epoch: number): void;
  /** The epochs of the partitions that are active here. */
  readonly owned: ReadonlyMap<number, number>;
  /** Sends to an entity on any node. 'accepted' may also mean that the message is waiting for its partition's owner. */
  tell(kind: string, id: string, name: string, payload: unknown): Admission;
  ask(kind: string, id: string, name: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  readonly actors: RemoteActors;
  /** Ids of the other nodes, except those on standby and those that are cut off from this one. */
  readonly peers: readonly string[];
  /** All nodes, as of the last poll. */
  readonly nodes: readonly NodeRow[];
  /** Why this node must not serve now; null while it may. */
  readonly standby: string | null;
  /** Calls back each time that this node goes on standby. */
  onStandby(callback: () => void): void;
  /** The caller updates `contact` and `storage`, which help to decide whether this node serves. */
  readonly contact: Pick<InboundContact, 'note' | 'prompts'>;
  readonly storage: Pick<StorageHealth, 'check'>;
  /** Whether that node was alive and reachable from here within the last 1.5 s. */
  answers(node: string): boolean;
  /** A socket that another node opened. */
  accept(socket: SocketLike): void;
  /** Whether this node's lease is valid. */
  readonly isHeld: boolean;
  counts(): RouterCounts;
  /** Hands over all partitions, leaves the cluster and closes the links. */
  stop(): Promise<void>;
}

export function createCluster(options: ClusterOptions): Cluster {
  const { host, store, node, log } = options;
  const times = { ...CLUSTER_TIMES, ...options.times };
  const membership: Membership = new Membership(options, times, {
    held() {
      router.flush();
      view.poll();
    },
    lost: () => router.died(),
    expelled() {
      view.cancelNextPoll();
      view.servingStatus.review(view.nodes);
      return ownership.loseAll();
    },
    rejoined: () => view.poll(),
  });
  const view = new ClusterView(options, times, membership);
  const { messaging, ownership } = view;
  const { peers, router, actors } = messaging;

  async function handOver(leaving: NodeIncarnation): Promise<void> {
    await view.polling;
    await store.drain(leaving);
    // `look` asks the other nodes to poll the database.
    peers.sendAll({ type: 'look' });
    await ownership.handOffAll(leaving);
    await messaging.flush();
    await store.leave(leaving);
    peers.sendAll({ type: 'look' });
  }

  return {
    id: node.id,
    epochs: view.epochs,
    raiseEpoch(partition, epoch) {
      view.sawEpoch(partition, epoch);
      view.poll();
    },
    owned: ownership.active,
    actors,
    async start() {
      await membership.join();
      view.poll();
      // A started node serves requests, so it must own its partitions by then.
      if (membership.graceLeftMs > 0) await pause(host, membership.graceLeftMs).then(() => view.poll());
      await view.polling;
      const deadline = host.clock.now() + START_MS;
      while (view.servingStatus.standby !== null && !membership.isLeaving() && host.clock.now() < deadline)
        await pause(host, START_POLL_MS);
      await view.polling;
    },
    tell: (kind, id, name, payload) => router.tell(kind, id, name, payload),
    ask: (kind, id, name, payload, timeoutMs) => router.ask(kind, id, name, payload, timeoutMs),
    get peers() {
      return peers.ids.filter((id) => view.servingStatus.peers.includes(id));
    },
    get nodes() {
      return view.nodes;
    },
    get standby() {
      return view.servingStatus.standby;
    },
    onStandby: (callback) => void view.servingStatus.listeners.push(callback),
    contact: view.servingStatus.contact,
    storage: view.servingStatus.storage,
    answers: (peer) => peers.answers(peer),
    accept: (socket) => peers.accept(socket),
    get isHeld() {
      return membership.lease === 'held';
    },
    counts: () => router.counts(),
    async stop() {
      view.cancelNextPoll();
      const leaving = await membership.leave();
      // After a failure, the lease expires by itself.
      if (leaving !== undefined)
        await handOver(leaving).catch((error: unknown) => log.warn({ error }, 'the cluster could not be left cleanly'));
      membership.end();
      try {
        await ownership.loseAll();
      } finally {
        await messaging.close();
      }
    },
  };
}
