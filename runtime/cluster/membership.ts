import type { Cancellable } from '#runtime/actor/host.ts';

import type { ClusterOptions, ClusterTimes } from './cluster-options.ts';
import type { NodeIncarnation } from './cluster-store.ts';
import { type NodeLease, startLease } from './lease.ts';

export interface MembershipEvents {
  /** The lease is valid again. */
  held(): void;
  /** The incarnation has ended. */
  lost(): void;
  /** The node is `outside` again, and must drop everything that it owned. */
  expelled(): Promise<void>;
  rejoined(): void;
}

/**
 * This node's incarnation and its lease.
 *
 *   outside ──join──▶ member ──its incarnation was ended, for example while the process was frozen──▶ outside, and joins again later
 *   outside, member ──leave──▶ leaving, which is final
 *
 * While it is outside, messages wait and nothing is owned.
 */
export class Membership {
  readonly #options: ClusterOptions;
  readonly #times: ClusterTimes;
  readonly #events: MembershipEvents;
  #state: 'outside' | 'member' | 'leaving' = 'outside';
  #incarnation: NodeIncarnation | undefined;
  #lease: NodeLease | undefined;
  #rejoin: Cancellable | undefined;
  #joining: Promise<void> | undefined;
  #graceEndsAt = 0;

  constructor(options: ClusterOptions, times: ClusterTimes, events: MembershipEvents) {
    this.#options = options;
    this.#times = times;
    this.#events = events;
    options.slices.onSlice(() => void this.#lease?.check());
  }

  get isMember(): boolean {
    return this.#state === 'member';
  }

  isLeaving(): boolean {
    return this.#state === 'leaving';
  }

  get incarnation(): NodeIncarnation | undefined {
    return this.#incarnation;
  }

  get lease(): NodeLease['state'] | undefined {
    return this.#lease?.state;
  }

  /** While this is positive, other nodes are not judged by their leases. */
  get graceLeftMs(): number {
    return this.#graceEndsAt - this.#options.host.clock.now();
  }

  /** The database was unreachable, so the other nodes could not renew either. */
  startGrace(): void {
    this.#graceEndsAt = this.#options.host.clock.now() + this.#times.graceMs;
  }

  /** A concurrent `leave` waits for the join, and the node is then no member. */
  join(): Promise<void> {
    this.#joining = this.#joinOnce();
    return this.#joining;
  }

  /** Starts to leave. If this node is a member, returns its incarnation, whose lease is renewed until `end` so that it can hand over. */
  async leave(): Promise<NodeIncarnation | undefined> {
    const leaving = this.isMember ? this.#incarnation : undefined;
    this.#state = 'leaving';
    this.#rejoin?.cancel();
    // The caller of `join` receives that error.
    await this.#joining?.catch(() => {});
    return leaving;
  }

  end(): void {
    this.#lease?.stop();
    this.#incarnation = undefined;
  }

  async #joinOnce(): Promise<void> {
    const { host, store, node, key, log } = this.#options;
    const { ttlMs, renewMs, marginMs } = this.#times;
    const since = host.clock.now();
    const { id, address, host: machine, weight } = node;
    // On standby, so that no node hands it partitions before the links are known to work.
    const reach = { rank: null, peers: [] };
    const { othersLapsed, ...joined } = await store.join({ id, address, host: machine, weight, publicKey: key.publicKey, reach }, ttlMs);
    if (this.isLeaving()) return store.leave(joined);
    if (othersLapsed) this.startGrace();
    this.#incarnation = joined;
    this.#state = 'member';
    this.#lease = startLease({
      host,
      since,
      ttlMs,
      renewMs,
      marginMs,
      renew: () => store.renew(joined, ttlMs),
      onOverdue: () => log.warn({}, 'the lease is overdue: this node stops using its partitions'),
      onHeld: () => this.#events.held(),
      onLost: () => void this.#restart(),
      onFailure: (error) => {
        this.startGrace();
        log.warn({ error }, 'the lease could not be renewed');
      },
    });
    log.info({ node: joined.id, incarnation: joined.incarnation }, 'joined the cluster');
  }

  async #restart(): Promise<void> {
    const { host, node, log } = this.#options;
    this.#events.lost();
    if (this.isLeaving()) return;
    log.warn({ node: node.id }, 'this node was declared dead and rejoins the cluster');
    this.#incarnation = undefined;
    this.#state = 'outside';
    // Entities that could not be stopped cannot write any more, because their epochs are over.
    await this.#events
      .expelled()
      .catch((error: unknown) => log.error({ error }, 'the partitions of this node could not be stopped cleanly'));
    if (this.isLeaving()) return;
    this.#rejoin = host.scheduler.after(this.#times.rejoinMs, () => {
      this.join().then(
        () => this.#events.rejoined(),
        (error: unknown) => {
          log.warn({ error }, 'the cluster could not be joined again');
          void this.#restart();
        },
      );
    });
  }
}
