import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { ClusterStore, NodeIncarnation, NodeRow } from './cluster-store.ts';
import type { NodeMessage } from './node-message.ts';
import { createRenewals } from './renewals.ts';
import { createSuspicions } from './suspicion.ts';

/**
 * Decides which other nodes are dead. An incarnation is ended when its established address refuses connections, when it is silent and
 * others confirm that (`Suspicions`), or when it does not renew its lease (`Renewals`). The database makes the final decision.
 *
 * A node on standby is expected to be unreachable, so it is judged only by its lease, and its own links prove nothing about the others.
 */
export interface FailureDetector {
  /** Whether a node that was reachable has fallen silent. */
  readonly hasSilent: boolean;
  /** Nothing arrives on our link to the peer. */
  silent(peer: NodeIncarnation): void;
  /** Our link to the peer is up. */
  heard(peer: NodeIncarnation): void;
  /** The peer's address refuses connections, and was never reached. */
  refused(peer: NodeIncarnation): void;
  /** The peer's address refuses connections, although our link had reached it. */
  dead(peer: NodeIncarnation): void;
  /** Receives another node's report about a third one. */
  receive(witness: string, message: Extract<NodeMessage, { type: 'silent' | 'heard' }>): void;
  /** Receives the node list from a database query that started at `queriedAt`. */
  saw(nodes: readonly NodeRow[], queriedAt: number): void;
  /** The node is not in the list any more. */
  forget(peer: string): void;
}

export interface FailureDetectorOptions {
  readonly clock: Clock;
  readonly me: string;
  readonly store: Pick<ClusterStore, 'expire'>;
  readonly log: Log;
  readonly times: { readonly ttlMs: number; readonly renewMs: number };
  readonly isAbsent: ((node: string) => boolean) | undefined;
  /** Whether that incarnation is a member, and this node may judge it. */
  readonly mayJudge: (incarnation: NodeIncarnation) => boolean;
  /** The ids of the nodes that are not on standby. */
  readonly serving: () => readonly string[];
  readonly broadcast: (message: NodeMessage) => void;
  readonly onSilent: () => void;
  /** An incarnation was ended, or was found to have ended. */
  readonly onJudged: () => void;
}

export function createFailureDetector(options: FailureDetectorOptions): FailureDetector {
  const { clock, me, store, log, times, isAbsent, mayJudge, broadcast } = options;
  const renewals = createRenewals(clock);
  const suspicions = createSuspicions({ clock, isAbsent, serving: () => options.serving().length });
  const bothServe = (a: string, b: string): boolean => [a, b].every((id) => options.serving().includes(id));
  const silent = new Set<string>();
  const declaredDead = new Set<string>();
  /** Nodes that were never reached and whose address refuses connections. */
  const refused = new Set<string>();

  function suspect(suspected: NodeIncarnation, witness: string): void {
    if (suspected.id === me || !bothServe(suspected.id, witness)) return;
    if (suspicions.silent(suspected, witness)) declareDead(suspected);
  }

  /** With `renewal`, the node is declared dead only if it has not renewed its lease since. */
  function declareDead(dead: NodeIncarnation, renewal?: string): void {
    const name = `${dead.incarnation} ${dead.id}`;
    if (declaredDead.has(name) || !mayJudge(dead)) return;
    declaredDead.add(name);
    log.warn({ node: dead.id }, 'declaring a node dead');
    store.expire(dead, renewal).then(
      (isOver) => {
        if (!isOver) declaredDead.delete(name);
        options.onJudged();
      },
      (error: unknown) => {
        declaredDead.delete(name);
        log.warn({ node: dead.id, error }, 'a node could not be declared dead');
      },
    );
  }

  return {
    get hasSilent() {
      return silent.size > 0;
    },
    silent(peer) {
      if (!silent.has(peer.id)) {
        silent.add(peer.id);
        options.onSilent();
      }
      suspect(peer, me);
      broadcast({ type: 'silent', life: { id: peer.id, incarnation: peer.incarnation } });
    },
    heard(peer) {
      refused.delete(peer.id);
      if (!silent.delete(peer.id)) return;
      suspicions.heard(peer, me);
      broadcast({ type: 'heard', life: { id: peer.id, incarnation: peer.incarnation } });
    },
    refused: (peer) => void refused.add(peer.id),
    dead: (peer) => (bothServe(peer.id, me) ? declareDead(peer) : void refused.add(peer.id)),
    receive(witness, { type, life: incarnation }) {
      if (type === 'silent') suspect(incarnation, witness);
      else suspicions.heard(incarnation, witness);
    },
    saw(nodes, queriedAt) {
      // A node that was silent a moment ago may be missing from the presence store by now.
      for (const one of nodes) if (silent.has(one.id)) suspect(one, me);
      renewals.saw(nodes, queriedAt);
      for (const one of nodes) {
        // A live node renews its lease even if a wrong address or a firewall makes it unreachable.
        const timeoutMs = refused.has(one.id) ? 1.5 * times.renewMs : times.ttlMs;
        if (one.id !== me && renewals.missingMs(one) >= timeoutMs) declareDead(one, one.renewal);
      }
    },
    forget(peer) {
      silent.delete(peer);
      refused.delete(peer);
    },
  };
}
