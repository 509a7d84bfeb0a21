import { pause } from '#runtime/actor/pause.ts';

import type { ClusterOptions } from './cluster-options.ts';
import type { FailureDetector } from './failure-detector.ts';
import type { Membership } from './membership.ts';
import type { NodeMessage } from './node-message.ts';
import { createPeers, type LinkStatus, type Peers } from './peers.ts';
import { createPendingAsks, type PendingAsks } from './pending-asks.ts';
import { errorOf } from './refusals.ts';
import { createRemoteActors, type RemoteActors } from './remote-actors.ts';
import { createRouter, type Router } from './router.ts';

/** A leaving node exits when nothing has arrived for this long and nothing is queued, or after 5 s at most. */
const QUIET_MS = 50;
const MAX_QUIET_WAITS = 100;

/** Receives what the links and messages reveal about the other nodes. */
export interface NodeObserver {
  readonly failures: FailureDetector;
  publicKeyOf(peer: string): Promise<string | undefined>;
  sawEpoch(partition: number, epoch: number): void;
  linkChanged(status: LinkStatus): void;
  poll(): void;
}

/** Connects the links between nodes to their users: messages to entities, messages to actors, and the replies to asks. */
export class Messaging {
  readonly peers: Peers;
  readonly actors: RemoteActors;
  readonly router: Router;
  readonly #options: ClusterOptions;
  readonly #observer: NodeObserver;
  readonly #asks: PendingAsks;

  constructor(options: ClusterOptions, membership: Membership, observer: NodeObserver) {
    const { host, system, node, key, dial, protocols, partitions, hosts, log } = options;
    const asks = createPendingAsks(host);
    const peers = createPeers({
      host,
      id: node.id,
      key,
      dial,
      publicKeyOf: (peer) => observer.publicKeyOf(peer),
      onMessage: (from, message) => this.#receive(from, message),
      onUp: (peer) => this.router.flush(peer),
      onStatus: (status) => observer.linkChanged(status),
      onLost: (peer, messages) => this.#lost(peer, messages),
      onBroken: (peer) => {
        asks.nodeLost(peer);
        this.router.forget(peer);
        if (membership.isMember) options.onBroken?.(peer);
      },
      onSilent: (peer) => observer.failures.silent(peer),
      onMessageFrom: (peer) => observer.failures.heard(peer),
      onDead: (peer) => observer.failures.dead(peer),
      onRefused: (peer) => observer.failures.refused(peer),
      onFault: (peer, error) =>
        log.warn({ peer, error }, 'the link to a node failed: a protocol violation, or an error in a message handler'),
    });
    this.#options = options;
    this.#observer = observer;
    this.#asks = asks;
    this.peers = peers;
    this.actors = createRemoteActors({
      me: node.id,
      host,
      system,
      peers,
      asks,
      protocols,
      onFault: (peer, error) => log.warn({ peer, error }, 'a message of a node could not be delivered'),
      onDropped: (peer, error) => log.warn({ peer, error }, 'a message to an actor of a node was dropped'),
    });
    this.router = createRouter({
      me: node.id,
      partitions,
      peers,
      hosts,
      codec: this.actors.codec,
      asks,
      isHeld: () => membership.lease === 'held',
      isDead: () => membership.lease === 'lost',
      onDeadLetter: (letter) => {
        log.warn({ ...letter }, 'an entity message was not delivered');
        options.onDeadLetter?.(letter);
      },
    });
  }

  /** The node has left the cluster. */
  forget(peer: string): void {
    this.#asks.nodeLost(peer);
    this.router.forget(peer);
    this.actors.forget(peer, 'gone');
  }

  /**
   * Other nodes send here until their next poll, and messages from here wait until the new owners have activated their entities. Closing
   * the links earlier would lose both.
   */
  async flush(): Promise<void> {
    const { peers, router } = this;
    let lastCount = -1;
    for (let waits = 0; waits < MAX_QUIET_WAITS && peers.ids.some((peer) => peers.isUp(peer)); waits++) {
      const { received, waiting } = router.counts();
      if (received === lastCount && waiting === 0 && !peers.isSending) return;
      lastCount = received;
      await pause(this.#options.host, QUIET_MS);
    }
  }

  close(): Promise<void> {
    this.#asks.close();
    return this.peers.close();
  }

  #lost(peer: string, messages: readonly NodeMessage[]): void {
    this.#options.log.warn({ peer, messages: messages.length }, 'messages to a node were lost');
    this.router.lost(messages);
    // Send lost `ended` messages again, or the watchers of those actors would never be notified.
    for (const message of messages) if (message.type === 'ended') this.peers.send(peer, message);
    this.router.forget(peer);
    this.#asks.nodeLost(peer);
    this.actors.forget(peer, 'cut');
  }

  #receive(from: string, message: NodeMessage): void {
    switch (message.type) {
      case 'entity':
        return this.router.receive(from, message);
      case 'bounced':
        return this.router.bounced(from, message);
      case 'probe':
        return this.router.probe(from, message);
      case 'probed':
        return this.router.probed(from, message.partition, message.probe);
      case 'actor':
      case 'watch':
      case 'ended':
        return this.actors.receive(from, message);
      case 'answer':
        return this.#answered(message.question, message.body);
      case 'refusal':
        return this.#asks.refused(message.question, errorOf(message));
      case 'owned':
        for (const [partition, epoch] of message.epochs) {
          this.#observer.sawEpoch(partition, epoch);
          // `life` is the new owner's incarnation.
          this.router.learn(partition, epoch, message.life.id);
        }
        return;
      case 'seen':
        for (const [partition, epoch] of message.epochs) this.#observer.sawEpoch(partition, epoch);
        return this.#observer.poll();
      case 'look':
        return this.#observer.poll();
      case 'silent':
      case 'heard':
        return this.#observer.failures.receive(from, message);
      default:
        message satisfies never;
    }
  }

  /** A reply that cannot be decoded, such as one from a newer node, fails only its own ask. */
  #answered(question: number, body: Uint8Array): void {
    let value: unknown;
    try {
      value = this.actors.codec.decode(body);
    } catch (error) {
      return this.#asks.refused(question, error);
    }
    this.#asks.answered(question, value);
  }
}
