import type { Host } from '#runtime/actor/host.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { System } from '#runtime/actor/system.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { ClusterStore, NewNode } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';
import type { EntityDeadLetter } from './courier.ts';
import type { Dial } from './peers.ts';
import type { SlicedHost } from './slices.ts';

export interface ClusterTimes {
  /** How long a node's membership lease lasts in the database, and how often the node renews it. */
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

export interface ClusterOptions {
  readonly host: Host;
  /** The hook of `system`'s host that runs at the start of each time slice of the dispatcher. */
  readonly slices: Pick<SlicedHost, 'onSlice'>;
  readonly system: System;
  readonly store: ClusterStore;
  readonly node: Omit<NewNode, 'publicKey' | 'reach'>;
  readonly key: KeyPair;
  readonly partitions: number;
  /** For each kind of entity, what runs those entities on this node. */
  readonly hosts: ReadonlyMap<string, EntityHost>;
  /** The protocols of the actors whose refs travel inside messages. */
  readonly protocols: readonly Protocol[];
  readonly dial: Dial;
  readonly log: Log;
  readonly onDeadLetter?: (letter: EntityDeadLetter) => void;
  /** A session of another node broke, so its messages to actors here may have been lost. */
  readonly onBroken?: (node: string) => void;
  /** Whether a node's heartbeats are missing in Redis. Undefined without Redis. */
  readonly isAbsent?: (node: string) => boolean;
  readonly times?: Partial<ClusterTimes>;
}
