import { backoffMs } from '#runtime/actor/backoff.ts';

import type { LinkFailure, NodeRow, PeerReach } from './cluster-store.ts';
import type { LinkStatus } from './peers.ts';

/**
 * Turns the state of this node's links into what it records in the database. For each peer:
 *
 *   unknown, reached ──the link stays down although the peer renews its lease──▶ failed
 *   unknown ──the link is up──▶ reached        failed ──the link stays up──▶ reached        reached ──a new incarnation──▶ unknown
 *
 * A dead or frozen peer does not renew, so it never counts as failed, and no node goes on standby because of it.
 */

/** How long a link must be down to count as failed. That allows for a lost packet and a second handshake. */
const DOWN_MS = 3_500;
/** The link must stay down this long after the peer's renewal, because a process that was frozen renews before it reconnects. */
const AFTER_RENEWAL_MS = 1_250;
/** How long a failed link must stay up. It doubles with each failure, until the link has worked for `FORGET_MS`. */
const UP_BACKOFF = { minMs: 5_000, maxMs: 60_000 };
const FORGET_MS = 300_000;

interface Tracked {
  incarnation: number;
  /** Undefined: unknown. Null: reached. */
  failure: LinkFailure | null | undefined;
  failures: number;
  /** When the link went down, the peer's last lease renewal at that time, and when this node first saw a newer renewal. */
  outage?: { readonly since: number; readonly renewal: string; renewedAt?: number };
}

export class ReachTracker {
  #tracked = new Map<string, Tracked>();

  /** Receives the other nodes of each poll. Returns those that are reached or failed. */
  update(peers: readonly NodeRow[], statusOf: (peer: string) => LinkStatus, now: number): PeerReach[] {
    const before = this.#tracked;
    this.#tracked = new Map();
    return peers.flatMap((peer) => {
      const { id, incarnation } = peer;
      const tracked = before.get(id) ?? { incarnation, failure: undefined, failures: 0 };
      this.#tracked.set(id, tracked);
      // For a new incarnation, reached (null) becomes unknown (undefined), and a failure stays.
      if (tracked.incarnation !== incarnation) tracked.failure ??= undefined;
      tracked.incarnation = incarnation;
      advance(tracked, peer, statusOf(id), now);
      return tracked.failure === undefined ? [] : [{ id, incarnation, failure: tracked.failure }];
    });
  }
}

function advance(tracked: Tracked, { renewal }: NodeRow, { failure, since }: LinkStatus, now: number): void {
  if (failure === null) {
    if (!tracked.failure || now - since >= backoffMs(tracked.failures, UP_BACKOFF)) tracked.failure = null;
    if (now - since >= FORGET_MS) tracked.failures = 0;
    return;
  }
  if (tracked.outage?.since !== since) tracked.outage = { since, renewal };
  const { outage } = tracked;
  if (outage.renewal !== renewal) outage.renewedAt ??= now;
  if (now - since < DOWN_MS || now - (outage.renewedAt ?? now) < AFTER_RENEWAL_MS) return;
  if (!tracked.failure) tracked.failures += 1;
  tracked.failure = failure;
}
