import type { Cancellable } from '#runtime/actor/host.ts';

import type { ClusterOptions, ClusterTimes } from './cluster-options.ts';
import type { NodeIncarnation, NodeRow, PartitionRow } from './cluster-store.ts';
import { createFailureDetector, type FailureDetector } from './failure-detector.ts';
import type { Membership } from './membership.ts';
import { Messaging, type NodeObserver } from './messaging.ts';
import { createOwnership, type Ownership } from './ownership.ts';
import type { LinkStatus } from './peers.ts';
import { isStandby } from './serving-side.ts';
import { ServingStatus } from './serving-status.ts';

/**
 * What this node knows about the nodes and partitions. A member polls the database every second (less often when alone), and at once when
 * another node asks it to or connects. It then records its links, takes and hands over partitions, dials new nodes and declares dead ones.
 */
export class ClusterView implements NodeObserver {
  /** The highest known epoch of each partition. */
  readonly epochs = new Map<number, number>();
  readonly failures: FailureDetector;
  readonly messaging: Messaging;
  readonly ownership: Ownership;
  readonly servingStatus: ServingStatus;
  readonly #options: ClusterOptions;
  readonly #times: ClusterTimes;
  readonly #membership: Membership;
  #nodes: readonly NodeRow[] = [];
  #polling: Promise<void> | undefined;
  #pollsAgain = false;
  /** Whether the last poll completed. */
  #hasLastPollCompleted = false;
  #timer: Cancellable | undefined;

  constructor(options: ClusterOptions, times: ClusterTimes, membership: Membership) {
    const { host, node, store, hosts, log, isAbsent } = options;
    this.#options = options;
    this.#times = times;
    this.#membership = membership;
    this.messaging = new Messaging(options, membership, this);
    const { peers, router } = this.messaging;
    this.servingStatus = new ServingStatus(options, membership, this.messaging);
    this.failures = createFailureDetector({
      clock: host.clock,
      me: node.id,
      store,
      log,
      times,
      isAbsent,
      mayJudge: (one) => membership.isMember && membership.lease === 'held' && this.#isListed(one),
      serving: () => this.#nodes.filter((one) => !isStandby(one)).map(({ id }) => id),
      broadcast: (message) => peers.sendAll(message),
      onSilent: () => this.#schedule(),
      onJudged: () => {
        this.poll();
        // `look` asks the other nodes to poll the database.
        peers.sendAll({ type: 'look' });
      },
    });
    this.ownership = createOwnership({
      store,
      hosts,
      router,
      onOwned: (by, owned) => {
        for (const [partition, epoch] of owned) this.epochs.set(partition, epoch);
        peers.sendAll({ type: 'owned', life: by, epochs: [...owned] });
      },
      onFreed: () => peers.sendAll({ type: 'look' }),
    });
  }

  /** The poll in progress. */
  get polling(): Promise<void> | undefined {
    return this.#polling;
  }

  get nodes(): readonly NodeRow[] {
    return this.#nodes;
  }

  linkChanged({ failure }: LinkStatus): void {
    if (failure === null) this.poll();
    else this.servingStatus.review(this.#nodes);
  }

  sawEpoch(partition: number, epoch: number): void {
    if (epoch > (this.epochs.get(partition) ?? 0)) this.epochs.set(partition, epoch);
  }

  async publicKeyOf(peer: string): Promise<string | undefined> {
    const isPeer = ({ id }: NodeRow): boolean => id === peer;
    const row = this.#nodes.find(isPeer) ?? (await this.#options.store.nodes()).find(isPeer);
    if (row !== undefined && !this.#nodes.some(isPeer)) {
      // Replies to its asks go over our own link to it, and may be needed before the next poll.
      if (this.#membership.incarnation !== undefined) this.#setNodes([...this.#nodes, row]);
      this.poll();
    }
    return row?.publicKey;
  }

  /** Polls now, or once more after the poll in progress. */
  poll(): void {
    const { isMember, incarnation } = this.#membership;
    if (!isMember || incarnation === undefined) return;
    if (this.#polling !== undefined) return void (this.#pollsAgain = true);
    this.#hasLastPollCompleted = false;
    this.#polling = this.#pollOnce(incarnation)
      .catch((error: unknown) => {
        this.#membership.startGrace();
        this.#options.log.warn({ error }, 'the cluster state could not be read');
      })
      .finally(() => {
        this.#polling = undefined;
        this.servingStatus.review(this.#nodes);
        this.#schedule();
        if (!this.#pollsAgain) return;
        this.#pollsAgain = false;
        this.poll();
      });
  }

  cancelNextPoll(): void {
    this.#timer?.cancel();
  }

  #schedule(): void {
    this.cancelNextPoll();
    if (!this.#membership.isMember) return;
    const { alonePollMs, pollMs, suspectPollMs } = this.#times;
    const intervalMs = this.#hasLastPollCompleted && this.messaging.peers.ids.length === 0 ? alonePollMs : pollMs;
    this.#timer = this.#options.host.scheduler.after(this.failures.hasSilent ? suspectPollMs : intervalMs, () => this.poll());
  }

  async #pollOnce(current: NodeIncarnation): Promise<void> {
    const { host, store, node } = this.#options;
    const queriedAt = host.clock.now();
    const before = this.#nodes;
    const [nodes, partitions] = await Promise.all([store.nodes(), store.partitions()]);
    // A node that connected meanwhile may have joined after the query. The next poll then follows at once.
    if (this.#membership.incarnation !== current || this.#nodes !== before || this.#membership.graceLeftMs > 0) return;
    for (const { id } of before) {
      if (id === node.id || nodes.some((one) => one.id === id)) continue;
      this.failures.forget(id);
      this.messaging.forget(id);
    }
    this.#setNodes(nodes);
    this.failures.saw(nodes, queriedAt);
    this.messaging.router.probeAgain();
    for (const { id, epoch, owner } of partitions) if (owner !== null) this.sawEpoch(id, epoch);
    // A node that is no longer listed finds that out from its lease, and takes nothing until then.
    if (!this.#isListed(current)) return;
    this.#reportOutdated(partitions);
    const rows = await this.servingStatus.settle(current, nodes);
    if (this.#membership.incarnation !== current) return;
    this.#nodes = this.#nodes.map((one) => rows.find(({ id }) => id === one.id) ?? one);
    this.servingStatus.review(this.#nodes);
    await this.ownership.reconcile(current, rows, partitions, this.epochs);
    this.#hasLastPollCompleted = true;
  }

  #isListed(one: NodeIncarnation): boolean {
    return this.#nodes.some(({ id, incarnation }) => id === one.id && incarnation === one.incarnation);
  }

  #setNodes(nodes: readonly NodeRow[]): void {
    this.#nodes = nodes;
    this.messaging.peers.update(nodes);
  }

  /** A database that lost its last commits returns partitions to owners that may not know that others have had them since. */
  #reportOutdated(partitions: readonly PartitionRow[]): void {
    const outdated = new Map<string, [number, number][]>();
    for (const { id, epoch, owner } of partitions) {
      const seen = this.epochs.get(id) ?? 0;
      if (owner === null || owner.id === this.#options.node.id || epoch >= seen) continue;
      outdated.set(owner.id, [...(outdated.get(owner.id) ?? []), [id, seen]]);
    }
    for (const [owner, seen] of outdated) this.messaging.peers.send(owner, { type: 'seen', epochs: seen });
  }
}
