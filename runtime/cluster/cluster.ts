import type { Cancellable, Host } from '#runtime/actor/host.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';
import { pause } from '#runtime/database/backoff.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { SocketLike } from '#runtime/link/socket.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { ClusterStore, NewNode, NodeIncarnation, NodeRow, PartitionRow } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';
import { createFailureDetector } from './failure-detector.ts';
import { startLease, type Lease } from './lease.ts';
import type { NodeMessage } from './node-message.ts';
import { createOwnership } from './ownership.ts';
import { createPeers } from './peers.ts';
import { createPendingAsks } from './pending-asks.ts';
import { errorOf } from './refusals.ts';
import { createRemoteActors, type RemoteActors } from './remote-actors.ts';
import { createRouter, type EntityDeadLetter, type RouterCounts } from './router.ts';
import type { SlicedHost } from './slices.ts';

/**
 * This process as a node of a cluster. States:
 *
 * - outside: before `start`. Messages wait, and nothing is owned.
 * - member: it has a lease. It polls the database every second (less often when alone), and at once when another node asks it to or
 *   connects. It then takes and hands over partitions, dials new nodes and declares dead ones. If its own incarnation was ended, for
 *   example while the process was frozen -> outside; it drops everything and rejoins after a delay.
 * - leaving: after `stop`, it drains, hands over and leaves. This state is final.
 */
export interface Cluster {
  readonly id: string;
  /** Joins the cluster. Resolves when this node's initial partitions are active. */
  start(): Promise<void>;
  /** The epoch of every partition whose owner is known. Any node may make claims and other writes under an owner's epoch. */
  readonly epochs: ReadonlyMap<number, number>;
  /** The epochs of the partitions that are active here. */
  readonly owned: ReadonlyMap<number, number>;
  /** Sends to an entity on any node. 'accepted' may also mean that the message is waiting for its partition's owner. */
  tell(kind: string, id: string, name: string, payload: unknown): Admission;
  ask(kind: string, id: string, name: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  readonly actors: RemoteActors;
  /** Ids of the other nodes. */
  readonly peers: readonly string[];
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

export interface ClusterTimes {
  readonly ttlMs: number;
  readonly renewMs: number;
  /** The node gives up its lease this long before the lease expires in the database. */
  readonly marginMs: number;
  /** The interval for polling the database, so that nothing depends on a message that may be lost. */
  readonly pollMs: number;
  /** The polling interval while this node is alone and has nothing to do. */
  readonly alonePollMs: number;
  /** The polling interval while a node is silent. */
  readonly suspectPollMs: number;
  /** The delay before a new incarnation starts. */
  readonly rejoinMs: number;
  /**
   * After a database outage, other nodes are not judged by their leases for this long, because they could not renew either. A renewal that
   * was sent just before the recovery times out after 2 s, and is then retried.
   */
  readonly graceMs: number;
}

export const CLUSTER_TIMES: ClusterTimes = {
  ttlMs: 6_000,
  renewMs: 2_000,
  marginMs: 1_500,
  pollMs: 1_000,
  alonePollMs: 5_000,
  suspectPollMs: 250,
  rejoinMs: 1_000,
  graceMs: 3_000,
};

/** A leaving node exits when nothing has arrived for this long and nothing is queued, or after 5 s at most. */
const QUIET_MS = 50;
const MAX_QUIET_WAITS = 100;

export interface ClusterOptions {
  readonly host: Host;
  /** The host that `system` runs on. */
  readonly slices: Pick<SlicedHost, 'onSlice'>;
  readonly system: System;
  readonly store: ClusterStore;
  readonly node: Omit<NewNode, 'publicKey'>;
  readonly key: KeyPair;
  readonly partitions: number;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  /** The protocols of the actors whose refs travel inside messages. */
  readonly protocols: readonly Protocol[];
  readonly dial: (address: string, onRefused: () => void) => SocketLike;
  readonly log: Log;
  readonly onDeadLetter?: (letter: EntityDeadLetter) => void;
  /** A session of another node broke, so its messages to actors here may have been lost. */
  readonly onBroken?: (node: string) => void;
  /** Whether the presence store misses a node, if there is such a store. */
  readonly isAbsent?: (node: string) => boolean;
  readonly times?: Partial<ClusterTimes>;
}

export function createCluster(options: ClusterOptions): Cluster {
  const { host, store, system, node, key, hosts, log } = options;
  const times = { ...CLUSTER_TIMES, ...options.times };
  let ownIncarnation: NodeIncarnation | undefined;
  let lease: Lease | undefined;
  let state: 'outside' | 'member' | 'leaving' = 'outside';
  let known: readonly NodeRow[] = [];
  let polling: Promise<void> | undefined;
  let pollAgain = false;
  /** Whether the last poll completed. */
  let settled = false;
  let pollTimer: Cancellable | undefined;
  let rejoin: Cancellable | undefined;
  let joining: Promise<void> | undefined;
  let judgeAfter = 0;
  const epochs = new Map<number, number>();

  const isHeld = (): boolean => lease?.state === 'held';
  const isLeaving = (): boolean => state === 'leaving';
  options.slices.onSlice(() => void lease?.check());
  const failures = createFailureDetector({
    clock: host.clock,
    me: node.id,
    store,
    log,
    times,
    isAbsent: options.isAbsent,
    mayJudge: (one) =>
      state === 'member' && isHeld() && known.some(({ id, incarnation }) => id === one.id && incarnation === one.incarnation),
    broadcast: (message) => peers.sendAll(message),
    onSilent: schedule,
    onJudged() {
      poll();
      peers.sendAll({ type: 'look' });
    },
  });
  const asks = createPendingAsks(host);
  const peers = createPeers({
    host,
    id: node.id,
    key,
    dial: options.dial,
    async publicKeyOf(peer) {
      const isPeer = ({ id }: NodeRow): boolean => id === peer;
      const row = known.find(isPeer) ?? (await store.nodes()).find(isPeer);
      if (row !== undefined && !known.some(isPeer)) {
        // Replies to its asks go over our own link to it, and may be needed before the next poll.
        if (ownIncarnation !== undefined) setNodes([...known, row]);
        poll();
      }
      return row?.publicKey;
    },
    onMessage: receive,
    onUp: (peer) => router.flush(peer),
    onLost(peer, messages) {
      log.warn({ peer, messages: messages.length }, 'messages to a node were lost');
      router.lost(messages);
      // Send lost `ended` messages again, or the watchers of those actors would never be notified.
      for (const message of messages) if (message.type === 'ended') peers.send(peer, message);
      router.forget(peer);
      asks.nodeLost(peer);
      actors.forget(peer, 'cut');
    },
    onBroken(peer) {
      asks.nodeLost(peer);
      router.forget(peer);
      if (state === 'member') options.onBroken?.(peer);
    },
    onSilent: (peer) => failures.silent(peer),
    onMessageFrom: (peer) => failures.heard(peer),
    onDead: (peer) => failures.dead(peer),
    onRefused: (peer) => failures.refused(peer),
    onFault: (peer, error) =>
      log.warn({ peer, error }, 'the link to a node failed: a protocol violation, or an error in a message handler'),
  });
  const actors = createRemoteActors({
    me: node.id,
    host,
    system,
    peers,
    asks,
    protocols: options.protocols,
    onFault: (peer, error) => log.warn({ peer, error }, 'a message of a node could not be delivered'),
    onDropped: (peer, error) => log.warn({ peer, error }, 'a message to an actor of a node was dropped'),
  });
  const router = createRouter({
    me: node.id,
    partitions: options.partitions,
    peers,
    hosts,
    codec: actors.codec,
    asks,
    isHeld,
    isDead: () => lease?.state === 'lost',
    onDeadLetter: (letter) => {
      log.warn({ ...letter }, 'an entity message was not delivered');
      options.onDeadLetter?.(letter);
    },
  });
  const ownership = createOwnership({
    store,
    hosts,
    router,
    onOwned(by, owned) {
      for (const [partition, epoch] of owned) epochs.set(partition, epoch);
      peers.sendAll({ type: 'owned', life: by, epochs: [...owned] });
    },
    onFreed: () => peers.sendAll({ type: 'look' }),
  });

  function receive(from: string, message: NodeMessage): void {
    switch (message.type) {
      case 'entity':
        return router.receive(from, message);
      case 'bounced':
        return router.bounced(from, message);
      case 'probe':
        return router.probe(from, message);
      case 'probed':
        return router.probed(from, message.partition, message.probe);
      case 'actor':
      case 'watch':
      case 'ended':
        return actors.receive(from, message);
      case 'answer':
        return answered(message.question, message.body);
      case 'refusal':
        return asks.refused(message.question, errorOf(message));
      case 'owned':
        for (const [partition, epoch] of message.epochs) learn(partition, epoch, message.life.id);
        return;
      case 'seen':
        for (const [partition, epoch] of message.epochs) if (epoch > (epochs.get(partition) ?? 0)) epochs.set(partition, epoch);
        return poll();
      case 'look':
        return poll();
      case 'silent':
      case 'heard':
        return failures.receive(from, message);
      default:
        message satisfies never;
    }
  }

  /** A reply that cannot be decoded, such as one from a newer node, fails only its own ask. */
  function answered(question: number, body: Uint8Array): void {
    let value: unknown;
    try {
      value = actors.codec.decode(body);
    } catch (error) {
      return asks.refused(question, error);
    }
    asks.answered(question, value);
  }

  function learn(partition: number, epoch: number, owner: string): void {
    if (epoch >= (epochs.get(partition) ?? 0)) epochs.set(partition, epoch);
    router.learn(partition, epoch, owner);
  }

  function schedule(): void {
    pollTimer?.cancel();
    if (state !== 'member') return;
    const intervalMs = settled && peers.ids.length === 0 ? times.alonePollMs : times.pollMs;
    pollTimer = host.scheduler.after(failures.hasSilent ? times.suspectPollMs : intervalMs, poll);
  }

  /** Polls now, or once more after the poll in progress. */
  function poll(): void {
    if (state !== 'member' || ownIncarnation === undefined) return;
    if (polling !== undefined) {
      pollAgain = true;
      return;
    }
    settled = false;
    polling = pollOnce(ownIncarnation)
      .catch((error: unknown) => {
        judgeAfter = host.clock.now() + times.graceMs;
        log.warn({ error }, 'the cluster state could not be read');
      })
      .finally(() => {
        polling = undefined;
        schedule();
        if (pollAgain) {
          pollAgain = false;
          poll();
        }
      });
  }

  async function pollOnce(current: NodeIncarnation): Promise<void> {
    const asked = host.clock.now();
    const before = known;
    const [nodes, partitions] = await Promise.all([store.nodes(), store.partitions()]);
    // A node that connected meanwhile may have joined after the query. The next poll then follows at once.
    if (ownIncarnation !== current || known !== before || host.clock.now() < judgeAfter) return;
    for (const { id } of known) if (id !== node.id && !nodes.some((one) => one.id === id)) gone(id);
    setNodes(nodes);
    failures.saw(known, asked);
    router.probeAgain();
    for (const { id, epoch, owner } of partitions) if (owner !== null && epoch > (epochs.get(id) ?? 0)) epochs.set(id, epoch);
    // A node that is no longer listed finds that out from its lease, and takes nothing until then.
    if (!nodes.some(({ id, incarnation }) => id === current.id && incarnation === current.incarnation)) return;
    reportOutdated(partitions);
    await ownership.reconcile(current, nodes, partitions, epochs);
    settled = true;
  }

  function setNodes(nodes: readonly NodeRow[]): void {
    known = nodes;
    peers.update(nodes);
  }

  /** A database that lost its last commits returns partitions to owners that may not know that others have had them since. */
  function reportOutdated(partitions: readonly PartitionRow[]): void {
    const outdated = new Map<string, [number, number][]>();
    for (const { id, epoch, owner } of partitions) {
      if (owner === null || owner.id === node.id) continue;
      const seen = epochs.get(id) ?? 0;
      if (epoch >= seen) continue;
      outdated.set(owner.id, [...(outdated.get(owner.id) ?? []), [id, seen]]);
    }
    for (const [owner, seen] of outdated) peers.send(owner, { type: 'seen', epochs: seen });
  }

  function gone(peer: string): void {
    failures.forget(peer);
    asks.nodeLost(peer);
    router.forget(peer);
    actors.forget(peer, 'gone');
  }

  /** A concurrent `stop` waits for the join, and the node is then no member. */
  function join(): Promise<void> {
    joining = joinOnce();
    return joining;
  }

  async function joinOnce(): Promise<void> {
    const since = host.clock.now();
    const { id, address, host: machine, weight } = node;
    const { othersLapsed, ...joined } = await store.join({ id, address, host: machine, weight, publicKey: key.publicKey }, times.ttlMs);
    if (isLeaving()) return store.leave(joined);
    if (othersLapsed) judgeAfter = host.clock.now() + times.graceMs;
    ownIncarnation = joined;
    state = 'member';
    lease = startLease({
      host,
      since,
      ttlMs: times.ttlMs,
      renewMs: times.renewMs,
      marginMs: times.marginMs,
      renew: () => store.renew(joined, times.ttlMs),
      onOverdue: () => log.warn({}, 'the lease is overdue: this node stops using its partitions'),
      onHeld() {
        router.flush();
        poll();
      },
      onLost: () => void restartIncarnation(),
      onFailure(error) {
        judgeAfter = host.clock.now() + times.graceMs;
        log.warn({ error }, 'the lease could not be renewed');
      },
    });
    log.info({ node: joined.id, incarnation: joined.incarnation }, 'joined the cluster');
  }

  async function restartIncarnation(): Promise<void> {
    router.died();
    if (isLeaving()) return;
    log.warn({ node: node.id }, 'this node was declared dead and rejoins the cluster');
    ownIncarnation = undefined;
    state = 'outside';
    pollTimer?.cancel();
    // Entities that could not be stopped cannot write any more, because their epochs are over.
    await ownership.loseAll().catch((error: unknown) => log.error({ error }, 'the partitions of this node could not be stopped cleanly'));
    if (isLeaving()) return;
    rejoin = host.scheduler.after(times.rejoinMs, () => {
      join().then(poll, (error: unknown) => {
        log.warn({ error }, 'the cluster could not be joined again');
        void restartIncarnation();
      });
    });
  }

  /**
   * Other nodes send here until their next poll, and messages from here wait until the new owners have activated their entities. Closing
   * the links earlier would lose both.
   */
  async function flushRemaining(): Promise<void> {
    let lastCount = -1;
    for (let waits = 0; waits < MAX_QUIET_WAITS && peers.ids.some((peer) => peers.isUp(peer)); waits++) {
      const { received, waiting } = router.counts();
      if (received === lastCount && waiting === 0 && !peers.isSending) return;
      lastCount = received;
      await pause(host, QUIET_MS);
    }
  }

  return {
    id: node.id,
    epochs,
    owned: ownership.active,
    actors,
    async start() {
      await join();
      poll();
      // A started node serves requests, so it must own its partitions by then.
      if (judgeAfter > host.clock.now()) await pause(host, judgeAfter - host.clock.now()).then(poll);
      await polling;
    },
    tell: (kind, id, name, payload) => router.tell(kind, id, name, payload),
    ask: (kind, id, name, payload, timeoutMs) => router.ask(kind, id, name, payload, timeoutMs),
    get peers() {
      return peers.ids;
    },
    answers: (peer) => peers.answers(peer),
    accept: (socket) => peers.accept(socket),
    get isHeld() {
      return isHeld();
    },
    counts: () => router.counts(),
    async stop() {
      const leaving = ownIncarnation;
      const wasMember = state === 'member';
      state = 'leaving';
      pollTimer?.cancel();
      rejoin?.cancel();
      // The caller of `join` receives that error.
      await joining?.catch(() => {});
      if (wasMember && leaving !== undefined) {
        try {
          await polling;
          await store.drain(leaving);
          peers.sendAll({ type: 'look' });
          await ownership.handOffAll(leaving);
          await flushRemaining();
          await store.leave(leaving);
          peers.sendAll({ type: 'look' });
        } catch (error) {
          // The lease expires by itself.
          log.warn({ error }, 'the cluster could not be left cleanly');
        }
      }
      lease?.stop();
      ownIncarnation = undefined;
      try {
        await ownership.loseAll();
      } finally {
        asks.close();
        await peers.close();
      }
    },
  };
}
