import type { ClusterOptions } from './cluster-options.ts';
import { type NodeIncarnation, type NodeRow, type Reach, statusWith } from './cluster-store.ts';
import { InboundContact } from './inbound-contact.ts';
import type { Membership } from './membership.ts';
import type { Messaging } from './messaging.ts';
import { ReachTracker } from './reach-tracker.ts';
import { haveFailedLink, failuresOf, hasNoContact, isStandby, lacksStorage, servingSide } from './serving-side.ts';
import { StorageHealth } from './storage-health.ts';

const comparisonKeyOf = (reach: Reach | undefined): string =>
  JSON.stringify([
    reach?.rank,
    reach?.contact,
    reach?.storage,
    reach?.peers.map(({ id, incarnation, failure }) => [id, incarnation, failure]),
  ]);

/**
 * Whether this node serves.
 *
 *   standby ──`servingSide` includes it──▶ serving ──it does not, or the others have dropped this node──▶ standby
 *
 * Each incarnation starts on standby. There it keeps its lease and its links, and hands over its partitions.
 */
export class ServingStatus {
  /** Why this node must not serve now; null while it may. */
  standby: string | null = null;
  /** The other nodes that this one works with. */
  peers: readonly string[] = [];
  /** Called each time that this node goes on standby. */
  readonly listeners: (() => void)[] = [];
  readonly contact: InboundContact;
  readonly storage: StorageHealth;
  readonly #options: ClusterOptions;
  readonly #membership: Membership;
  readonly #messaging: Messaging;
  readonly #tracker = new ReachTracker();
  #hasServed = false;
  /** The node went on standby while nobody contacted it. */
  #wentOnStandbyWithoutContact = false;

  constructor(options: ClusterOptions, membership: Membership, messaging: Messaging) {
    this.#options = options;
    this.#membership = membership;
    this.#messaging = messaging;
    this.contact = new InboundContact(options.host.clock);
    this.storage = new StorageHealth(options.host.clock);
  }

  /** Records this node's links and whether it serves. Returns the rows after that. */
  async settle(me: NodeIncarnation, nodes: readonly NodeRow[]): Promise<NodeRow[]> {
    const { host, store } = this.#options;
    const links = this.#messaging.peers;
    const ownRow = nodes.find(({ id }) => id === me.id);
    const stored = ownRow?.reach;
    const others = nodes.filter(({ id }) => id !== me.id);
    const peers = this.#tracker.update(others, (id) => links.status(id), host.clock.now());
    const rowsWith = (reach: Reach): NodeRow[] =>
      nodes.map((row) => (row.id === me.id ? { ...row, reach, status: statusWith(reach) } : row));
    const isCut = others.some(
      (other) => links.status(other.id).failure !== null || (ownRow !== undefined && haveFailedLink(ownRow, other)),
    );
    const health = others.length > 0 && {
      contact: this.contact.update({ hasServed: this.#hasServed, isCut }),
      storage: this.storage.update(),
    };
    const side = servingSide(rowsWith({ rank: stored?.rank ?? null, peers, ...health }));
    // A rank orders the serving nodes by when they began to serve. Null means standby.
    const nextRank = 1 + Math.max(0, ...others.map(({ reach }) => reach.rank ?? 0));
    const reach = { rank: side.has(me.id) ? (stored?.rank ?? nextRank) : null, peers, ...health };
    if (comparisonKeyOf(reach) !== comparisonKeyOf(stored)) {
      await store.report(me, reach);
      // `look` asks the other nodes to poll the database.
      links.sendAll({ type: 'look' });
    }
    return rowsWith(reach);
  }

  /** Call it when the rows, the lease or a link have changed. */
  review(nodes: readonly NodeRow[]): void {
    const { node, log } = this.#options;
    const ownRow = nodes.find(({ id }) => id === node.id);
    const others = nodes.filter((row) => row !== ownRow);
    const cut = others.filter((row) => ownRow !== undefined && haveFailedLink(ownRow, row)).map(({ id }) => id);
    this.peers = others.filter((row) => !isStandby(row) && !cut.includes(row.id)).map(({ id }) => id);
    if (this.#membership.isLeaving()) return;
    // As when a node dies: asks fail, and watchers learn that its actors are gone.
    for (const id of this.#messaging.peers.isolate(cut)) this.#messaging.forget(id);
    const before = this.standby;
    const reason = this.#reasonForStandby(ownRow, others);
    this.standby = reason && `this coordinator is on standby: ${reason}`;
    if (this.#hasServed && this.standby !== before) log.warn({}, this.standby ?? 'this coordinator serves again');
    this.#hasServed ||= ownRow !== undefined && this.standby === null;
    if (before !== null && this.standby === null && this.#wentOnStandbyWithoutContact) this.contact.backOff();
    if (before !== null || this.standby === null) return;
    this.#wentOnStandbyWithoutContact = this.#hasServed && cut.length > 0 && ownRow !== undefined && hasNoContact(ownRow);
    for (const listener of this.listeners) listener();
  }

  #reasonForStandby(ownRow: NodeRow | undefined, others: readonly NodeRow[]): string | null {
    const { incarnation, lease, graceLeftMs } = this.#membership;
    if (ownRow !== undefined && isStandby(ownRow)) {
      const causes = [...failuresOf(ownRow, others), ...(lacksStorage(ownRow) ? [this.storage.problem] : [])];
      return causes.join('; ') || 'its links to the others are being checked';
    }
    const serving = others.filter(({ status }) => status === 'up');
    if (serving.length === 0) return null;
    if (ownRow === undefined || ownRow.incarnation !== incarnation?.incarnation) return 'it is joining the others';
    // If the database is down for all, the links stay open, and each node keeps its agents.
    const isDropped = lease === 'overdue' && graceLeftMs > 0 && !serving.some(({ id }) => this.#messaging.peers.answers(id));
    return isDropped ? `it reaches neither PostgreSQL nor ${serving.map(({ address }) => address).join(' nor ')}` : null;
  }
}
