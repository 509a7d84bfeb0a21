import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { ClusterStore, NodeLife, NodeRow } from './cluster-store.ts';
import type { NodeMessage } from './node-message.ts';
import { createRenewals } from './renewals.ts';
import { createSuspicions } from './suspicion.ts';

/**
 * Which other nodes are dead, as this one sees it. A life is declared over when nothing listens any more where its link led, when it is silent
 * and others say so too (`Suspicions`), or when it does not renew its lease (`Renewals`). The database has the last word.
 */
export interface FailureDetector {
  /** A node that was reached before says nothing. */
  readonly hasSilent: boolean;
  /** Nothing comes on our link to it. */
  silent(peer: NodeLife): void;
  /** Our link to it is there (again). */
  heard(peer: NodeLife): void;
  /** Nothing listens at its address, where nobody has reached it yet. */
  refused(peer: NodeLife): void;
  /** Nothing listens any more where our link to it led. */
  dead(peer: NodeLife): void;
  /** What another node hears of a third one. */
  told(witness: string, message: Extract<NodeMessage, { type: 'silent' | 'heard' }>): void;
  /** The nodes that there are, as the database answered when it was asked at `asked`. */
  saw(nodes: readonly NodeRow[], asked: number): void;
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
  /** Whether that life is one of the cluster's, and this node one that may judge it. */
  readonly mayJudge: (life: NodeLife) => boolean;
  readonly tellAll: (message: NodeMessage) => void;
  readonly onSilent: () => void;
  /** A life was declared over, or turned out to be over. */
  readonly onJudged: () => void;
}

export function createFailureDetector(options: FailureDetectorOptions): FailureDetector {
  const { clock, me, store, log, times, isAbsent, mayJudge, tellAll } = options;
  const renewals = createRenewals(clock);
  const suspicions = createSuspicions({ clock, isAbsent });
  const silent = new Set<string>();
  const declared = new Set<string>();
  /** Whom nobody has reached yet, and where nothing listens. */
  const refused = new Set<string>();

  function suspect(suspected: NodeLife, witness: string): void {
    if (suspected.id === me) return;
    if (suspicions.silent(suspected, witness)) declareDead(suspected);
  }

  /** With `renewal`: unless it has renewed its lease since. */
  function declareDead(dead: NodeLife, renewal?: string): void {
    const name = `${dead.incarnation} ${dead.id}`;
    if (declared.has(name) || !mayJudge(dead)) return;
    declared.add(name);
    log.warn({ node: dead.id }, 'declaring a node dead');
    store.expire(dead, renewal).then(
      (isOver) => {
        if (!isOver) declared.delete(name);
        options.onJudged();
      },
      (error: unknown) => {
        declared.delete(name);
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
      tellAll({ type: 'silent', life: { id: peer.id, incarnation: peer.incarnation } });
    },
    heard(peer) {
      refused.delete(peer.id);
      if (!silent.delete(peer.id)) return;
      suspicions.heard(peer, me);
      tellAll({ type: 'heard', life: { id: peer.id, incarnation: peer.incarnation } });
    },
    refused: (peer) => void refused.add(peer.id),
    dead: (peer) => declareDead(peer),
    told(witness, { type, life }) {
      if (type === 'silent') suspect(life, witness);
      else suspicions.heard(life, witness);
    },
    saw(nodes, asked) {
      // Who was silent a moment ago may be missing in the presence store by now.
      for (const one of nodes) if (silent.has(one.id)) suspect(one, me);
      renewals.saw(nodes, asked);
      for (const one of nodes) {
        // Whoever lives renews its lease, also where a wrong address or a firewall keeps others out.
        const patienceMs = refused.has(one.id) ? 1.5 * times.renewMs : times.ttlMs;
        if (one.id !== me && renewals.missingMs(one) >= patienceMs) declareDead(one, one.renewal);
      }
    },
    forget(peer) {
      silent.delete(peer);
      refused.delete(peer);
    },
  };
}
