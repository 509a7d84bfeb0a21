import type { Cancellable, Host } from '#runtime/actor/host.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';
import { pause } from '#runtime/database/backoff.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { SocketLike } from '#runtime/link/socket.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { ClusterStore, NewNode, NodeLife, NodeRow, PartitionRow } from './cluster-store.ts';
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
 * - outside: before `start`. Messages wait, nothing is owned.
 * - member: it has a lease. Looks at the database each second, alone every few, and at once when another node says so or dials:
 *   takes and hands off partitions, dials who is new, declares dead who is. Lease lost (somebody declared *this* life over, as of a process that was
 *   frozen) -> outside, everything dropped, and after a pause a new life.
 * - leaving: by `stop`: drains, hands off, leaves. Final.
 */
export interface Cluster {
  readonly id: string;
  /** Joins. Settles when what this node shall own at first is active. */
  start(): Promise<void>;
  /** Of every partition whose owner is known. Claims and other writes under an owner's epoch may come from any node. */
  readonly epochs: ReadonlyMap<number, number>;
  /** Of the partitions that are active here. */
  readonly owned: ReadonlyMap<number, number>;
  /** To an entity, wherever it lives. 'accepted' may also mean that it waits for its partition's owner. */
  tell(kind: string, id: string, name: string, payload: unknown): Admission;
  ask(kind: string, id: string, name: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  readonly actors: RemoteActors;
  /** Ids of the other nodes. */
  readonly peers: readonly string[];
  /** Whether that other node lives and can be reached from here, as of the last 1.5 s. */
  answers(node: string): boolean;
  /** A socket that another node opened. */
  accept(socket: SocketLike): void;
  /** What the database says may be news. */
  look(): void;
  readonly isHeld: boolean;
  counts(): RouterCounts;
  /** Hands everything off, leaves, and closes the links. */
  stop(): Promise<void>;
}

export interface ClusterTimes {
  readonly ttlMs: number;
  readonly renewMs: number;
  /** The lease is given up this long before the database would. */
  readonly marginMs: number;
  /** Nothing may hang on a lost word: look at the database this often. */
  readonly pollMs: number;
  /** This often while no other node is there and all is as it should be. */
  readonly alonePollMs: number;
  /** And this often while a node is silent. */
  readonly suspectPollMs: number;
  /** Before a new life begins. */
  readonly rejoinMs: number;
  /**
   * After the database failed, others are not judged by their leases for this long: they, too, could not renew. One that asked just before
   * it came back waits for its answer until that is given up, 2 s, and then asks again.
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

/** Who leaves goes when nothing came for so long and nothing waits, or after so many times that: 5 s. */
const QUIET_MS = 50;
const MOST_QUIETS = 100;

export interface ClusterOptions {
  readonly host: Host;
  /** The one that `system` runs on. */
  readonly slices: Pick<SlicedHost, 'onSlice'>;
  readonly system: System;
  readonly store: ClusterStore;
  readonly node: Omit<NewNode, 'publicKey'>;
  readonly key: KeyPair;
  readonly partitions: number;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  /** Of the actors whose addresses travel inside of messages. */
  readonly protocols: readonly Protocol[];
  readonly dial: (address: string, onRefused: () => void) => SocketLike;
  readonly log: Log;
  readonly onDeadLetter?: (letter: EntityDeadLetter) => void;
  /** A session of another node broke off: what it told actors here may have been lost. */
  readonly onBroken?: (node: string) => void;
  /** The presence store's word on a node, where there is one. */
  readonly isAbsent?: (node: string) => boolean;
  readonly times?: Partial<ClusterTimes>;
}

export function createCluster(options: ClusterOptions): Cluster {
  const { host, store, system, node, key, hosts, log } = options;
  const times = { ...CLUSTER_TIMES, ...options.times };
  let life: NodeLife | undefined;
  let lease: Lease | undefined;
  let state: 'outside' | 'member' | 'leaving' = 'outside';
  let known: readonly NodeRow[] = [];
  let looking: Promise<void> | undefined;
  let lookAgain = false;
  /** The last look went through to its end. */
  let settled = false;
  let poll: Cancellable | undefined;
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
    tellAll: (message) => peers.sendAll(message),
    onSilent: schedule,
    onJudged() {
      look();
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
        // What it asks is answered on our own link to it, and may come before the next look.
        if (life !== undefined) meet([...known, row]);
        look();
      }
      return row?.publicKey;
    },
    onMessage: receive,
    onUp: (peer) => router.flush(peer),
    onLost(peer, messages) {
      log.warn({ peer, messages: messages.length }, 'messages to a node were lost');
      router.lost(messages);
      // Nothing else tells those who watch them.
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
    onHeard: (peer) => failures.heard(peer),
    onDead: (peer) => failures.dead(peer),
    onRefused: (peer) => failures.refused(peer),
    onFault: (peer, error) => log.warn({ peer, error }, 'a node broke the protocol'),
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
        return look();
      case 'look':
        return look();
      case 'silent':
      case 'heard':
        return failures.told(from, message);
      default:
        message satisfies never;
    }
  }

  /** An answer that nobody here understands, as of a newer node, fails its question alone. */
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
    poll?.cancel();
    if (state !== 'member') return;
    const calmMs = settled && peers.ids.length === 0 ? times.alonePollMs : times.pollMs;
    poll = host.scheduler.after(failures.hasSilent ? times.suspectPollMs : calmMs, look);
  }

  /** Looks now, or once more after the look that is under way. */
  function look(): void {
    if (state !== 'member' || life === undefined) return;
    if (looking !== undefined) {
      lookAgain = true;
      return;
    }
    settled = false;
    looking = lookOnce(life)
      .catch((error: unknown) => {
        judgeAfter = host.clock.now() + times.graceMs;
        log.warn({ error }, 'the cluster could not be looked at');
      })
      .finally(() => {
        looking = undefined;
        schedule();
        if (lookAgain) {
          lookAgain = false;
          look();
        }
      });
  }

  async function lookOnce(current: NodeLife): Promise<void> {
    const asked = host.clock.now();
    const before = known;
    const [nodes, partitions] = await Promise.all([store.nodes(), store.partitions()]);
    // Who dialled meanwhile may have joined after the database was asked. Then the next look follows at once.
    if (life !== current || known !== before || host.clock.now() < judgeAfter) return;
    for (const { id } of known) if (id !== node.id && !nodes.some((one) => one.id === id)) gone(id);
    meet(nodes);
    failures.saw(known, asked);
    router.probeAgain();
    for (const { id, epoch, owner } of partitions) if (owner !== null && epoch > (epochs.get(id) ?? 0)) epochs.set(id, epoch);
    // A node that is not in the list any more finds out by its lease, and takes nothing until then.
    if (!nodes.some(({ id, incarnation }) => id === current.id && incarnation === current.incarnation)) return;
    tellOutdated(partitions);
    await ownership.reconcile(current, nodes, partitions, epochs);
    settled = true;
  }

  function meet(nodes: readonly NodeRow[]): void {
    known = nodes;
    peers.update(nodes);
  }

  /** A database that lost its last commits gives partitions back to owners who may not know that others had them since. */
  function tellOutdated(partitions: readonly PartitionRow[]): void {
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

  /** Who leaves meanwhile waits for it, and is no member when it has settled. */
  function join(): Promise<void> {
    joining = joinOnce();
    return joining;
  }

  async function joinOnce(): Promise<void> {
    const since = host.clock.now();
    const { id, address, host: machine, weight } = node;
    const { othersLapsed, ...begun } = await store.join({ id, address, host: machine, weight, publicKey: key.publicKey }, times.ttlMs);
    if (isLeaving()) return store.leave(begun);
    if (othersLapsed) judgeAfter = host.clock.now() + times.graceMs;
    life = begun;
    state = 'member';
    lease = startLease({
      host,
      since,
      ttlMs: times.ttlMs,
      renewMs: times.renewMs,
      marginMs: times.marginMs,
      renew: () => store.renew(begun, times.ttlMs),
      onOverdue: () => log.warn({}, 'the lease is overdue: this node uses nothing that it owned'),
      onHeld() {
        router.flush();
        look();
      },
      onLost: () => void startAnew(),
      onFailure(error) {
        judgeAfter = host.clock.now() + times.graceMs;
        log.warn({ error }, 'the lease could not be renewed');
      },
    });
    log.info({ node: begun.id, incarnation: begun.incarnation }, 'joined the cluster');
  }

  async function startAnew(): Promise<void> {
    router.died();
    if (isLeaving()) return;
    log.warn({ node: node.id }, 'this node was declared dead: it begins anew');
    life = undefined;
    state = 'outside';
    poll?.cancel();
    // Entities that could not be ended can write nothing any more: their epochs are over.
    await ownership.loseAll().catch((error: unknown) => log.error({ error }, 'what this node owned could not be ended in order'));
    if (isLeaving()) return;
    rejoin = host.scheduler.after(times.rejoinMs, () => {
      join().then(look, (error: unknown) => {
        log.warn({ error }, 'the cluster could not be joined again');
        void startAnew();
      });
    });
  }

  /**
   * Others write to us until they have looked, and what was sent from here waits until they own what we handed off, which takes them as
   * long as their entities need to wake. A link that closes before would lose both.
   */
  async function sendOnWhatIsLeft(): Promise<void> {
    let came = -1;
    for (let waits = 0; waits < MOST_QUIETS && peers.ids.some((peer) => peers.isUp(peer)); waits++) {
      const { received, waiting } = router.counts();
      if (received === came && waiting === 0 && !peers.isSending) return;
      came = received;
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
      look();
      // Whoever has started serves, and has to own its part by then.
      if (judgeAfter > host.clock.now()) await pause(host, judgeAfter - host.clock.now()).then(look);
      await looking;
    },
    tell: (kind, id, name, payload) => router.tell(kind, id, name, payload),
    ask: (kind, id, name, payload, timeoutMs) => router.ask(kind, id, name, payload, timeoutMs),
    get peers() {
      return peers.ids;
    },
    answers: (peer) => peers.answers(peer),
    accept: (socket) => peers.accept(socket),
    look,
    get isHeld() {
      return isHeld();
    },
    counts: () => router.counts(),
    async stop() {
      const leaving = life;
      const wasMember = state === 'member';
      state = 'leaving';
      poll?.cancel();
      rejoin?.cancel();
      // Whoever joins hears of its failure.
      await joining?.catch(() => {});
      if (wasMember && leaving !== undefined) {
        try {
          await looking;
          await store.drain(leaving);
          peers.sendAll({ type: 'look' });
          await ownership.handOffAll(leaving);
          await sendOnWhatIsLeft();
          await store.leave(leaving);
          peers.sendAll({ type: 'look' });
        } catch (error) {
          // The lease runs out by itself.
          log.warn({ error }, 'the cluster could not be left in order');
        }
      }
      lease?.stop();
      life = undefined;
      try {
        await ownership.loseAll();
      } finally {
        asks.close();
        await peers.close();
      }
    },
  };
}
