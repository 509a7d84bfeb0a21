/**
 * The shared state of several coordinators: which nodes are alive, and which owns each partition at which epoch. Leases are measured by the
 * database's wall clock, so they expire early or late if that is changed. `renewals.ts` handles the late ones.
 *
 * Leases provide liveness, and epochs safety. Two nodes may briefly both believe that they own a partition, but only the one with the
 * higher epoch can write, because every write names its epoch. `memory/` and `postgres/` implement this interface, and one contract suite
 * checks both.
 */
export interface ClusterStore {
  /**
   * Starts an incarnation. It ends older incarnations with the same id, or with the same address on the same host, because that process is
   * gone.
   */
  join(node: NewNode, ttlMs: number): Promise<Joined>;
  /** Extends the lease. False means that another node has ended this incarnation, which must no longer use anything that it owns. */
  renew(member: NodeIncarnation, ttlMs: number): Promise<boolean>;
  /** Replaces the node's record of its links. Without a rank it is draining, and with one it is up. */
  report(member: NodeIncarnation, reach: Reach): Promise<void>;
  /** Marks the node as draining: it gets no further partitions and hands over those that it has. */
  drain(member: NodeIncarnation): Promise<void>;
  /** Ends the node's own incarnation, and frees its partitions. */
  leave(member: NodeIncarnation): Promise<void>;
  /**
   * Ends the incarnation of a suspected node. Its partitions can then be taken before its lease expires, and its open transactions are
   * terminated. A false suspicion costs one needless move. With `renewal`, it applies only if that is still the last renewal. Returns false
   * if the incarnation had already ended or has renewed since.
   */
  expire(member: NodeIncarnation, renewal?: string): Promise<boolean>;
  /** The nodes with a valid lease. */
  nodes(): Promise<readonly NodeRow[]>;
  /** All partitions, in order. */
  partitions(): Promise<readonly PartitionRow[]>;
  /**
   * Takes those of the partitions that are free or whose owner's incarnation has ended, while the taker's own lease is valid. An owner
   * whose lease has merely expired is ended too, because it could otherwise renew and continue.
   *
   * Each partition gets an epoch above all earlier ones and at least the current time in milliseconds, so that a database that lost its
   * last commits never issues an epoch twice. The epoch is also above those in `seen`, in case the clock was set back as well. The call
   * waits for writes that hold a partition at its old epoch, and terminates those of dead nodes.
   */
  takeOver(
    member: NodeIncarnation,
    partitions: readonly number[],
    seen?: ReadonlyMap<number, number>,
  ): Promise<ReadonlyMap<number, number>>;
  /** Frees the given partitions, if the member still owns them at these epochs. */
  release(member: NodeIncarnation, epochs: ReadonlyMap<number, number>): Promise<void>;
}

/** One incarnation of a node. A process that was declared dead but is still running starts a new one. */
export interface NodeIncarnation {
  readonly id: string;
  readonly incarnation: number;
}

export interface Joined extends NodeIncarnation {
  /** Some owner's lease has expired but its incarnation has not been ended. If the database was down, that owner will renew shortly. */
  readonly othersLapsed: boolean;
}

export interface NewNode {
  readonly id: string;
  /** Where the other nodes reach it. */
  readonly address: string;
  /** The machine, so that two nodes with the same localhost address are not confused. */
  readonly host: string;
  /** An Ed25519 key in 64 hex digits. Nodes trust it because it is in the database. */
  readonly publicKey: string;
  /** The node's share of the partitions, relative to the other nodes. */
  readonly weight: number;
  /** It sets the status as in `report`. */
  readonly reach: Reach;
}

/** Why a node cannot reach another. `identity`: the server at that address has another key. */
export type LinkFailure = 'name' | 'connection' | 'certificate' | 'identity';

export interface PeerReach extends NodeIncarnation {
  /** Null: the link works. */
  readonly failure: LinkFailure | null;
}

export interface Reach {
  /** Lower for a node that has served longer. Null: the node is on standby (serving-side.ts). */
  readonly rank: number | null;
  /** The node's links to the other nodes, except those that have neither worked nor failed yet. */
  readonly peers: readonly PeerReach[];
  /** Whether clients, agents or a load balancer reach it (inbound-contact.ts). Absent while neither value applies. */
  readonly contact?: 'recent' | 'none' | undefined;
  /** The state of the node's object store and disk (storage-health.ts). Absent while unknown. */
  readonly storage?: 'ok' | 'down' | 'recovering' | undefined;
}

export const statusWith = (reach: Reach): NodeRow['status'] => (reach.rank === null ? 'draining' : 'up');

export interface NodeRow extends NewNode, NodeIncarnation {
  readonly status: 'up' | 'draining';
  /** Identifies the last renewal of its lease, and changes with each renewal. */
  readonly renewal: string;
}

export interface PartitionRow {
  readonly id: number;
  readonly epoch: number;
  /** The incarnation that took it last, whose lease may have expired; null if the partition is free. */
  readonly owner: NodeIncarnation | null;
}

/** Stores the state of an entity and fences its writers, for entities that have no other tables. */
export interface EntityStore {
  /** Claims the entity for this epoch and reads it. Null: a higher epoch has claimed it, so the caller no longer owns it. */
  claim(entity: EntityKey, epoch: number): Promise<EntityState | null>;
  /** Writes the next version. Returns false, and writes nothing, if the stored epoch or version differs. */
  write(entity: EntityKey, expected: { readonly epoch: number; readonly version: number }, state: Uint8Array): Promise<boolean>;
}

export interface EntityKey {
  readonly kind: string;
  readonly id: string;
  readonly partition: number;
}

export interface EntityState {
  readonly version: number;
  /** Null before the first write. */
  readonly state: Uint8Array | null;
}

/** Durable timers, which survive the restart of any process. */
export interface TimerStore {
  /**
   * Sets or replaces the timer, which is due `inMs` from now by the database's clock. Returns its version, which rises each time that this
   * name is set, so that a repeated firing can be recognized. Returns null, and writes nothing, if the partition is at another epoch.
   */
  set(timer: NewTimer, epoch: number): Promise<number | null>;
  /** False: there is none, or the partition is at another epoch. */
  cancel(entity: EntityKey, timer: string, epoch: number): Promise<boolean>;
  /** Timers that are due, of partitions that still are at these epochs; the earliest first. */
  due(epochs: ReadonlyMap<number, number>, limit: number): Promise<readonly DueTimer[]>;
  /** Deletes a timer that its entity has handled, unless it was set again meanwhile. */
  done(timer: DueTimer): Promise<void>;
}

export interface NewTimer {
  readonly entity: EntityKey;
  /** Unique within its entity. */
  readonly timer: string;
  readonly inMs: number;
  readonly payload: Uint8Array;
}

export interface DueTimer {
  readonly entity: EntityKey;
  readonly timer: string;
  readonly version: number;
  readonly payload: Uint8Array;
}
