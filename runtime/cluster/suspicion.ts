import type { Clock } from '#runtime/actor/host.ts';

import type { NodeIncarnation } from './cluster-store.ts';

/**
 * Decides when a silent node may be declared dead before its lease expires. Safety depends on epochs and not on this; a wrong decision
 * costs one needless move.
 *
 * - Its address refuses connections: the process is gone. One witness is enough, because a frozen machine refuses nothing.
 * - It is silent: most of the serving nodes, and at least two, must report that within a few seconds, or one witness and the presence
 *   store. Fewer cannot tell which side is disconnected, so then the lease or serving-side.ts decides.
 */
export interface Suspicions {
  /** Records that a witness (the reporting node) finds this incarnation silent. Returns whether it now counts as dead. */
  silent(member: NodeIncarnation, witness: string): boolean;
  /** Records that a witness has reached it again. */
  heard(member: NodeIncarnation, witness: string): void;
}

export interface SuspicionsOptions {
  readonly clock: Clock;
  /** The number of serving nodes. */
  readonly serving?: () => number;
  /** Whether the node is missing from the presence store (heartbeats in Redis); undefined if there is no such store. */
  readonly isAbsent?: ((node: string) => boolean) | undefined;
}

const MIN_WITNESSES = 2;
/** How long a witness's report is valid. */
const FRESH_MS = 5_000;

export function createSuspicions({ clock, serving, isAbsent }: SuspicionsOptions): Suspicions {
  const reports = new Map<string, Map<string, number>>();
  const keyOf = ({ id, incarnation }: NodeIncarnation): string => `${incarnation} ${id}`;

  return {
    silent(member, witness) {
      const witnesses = reports.get(keyOf(member)) ?? new Map<string, number>();
      reports.set(keyOf(member), witnesses.set(witness, clock.now()));
      const fresh = [...witnesses.values()].filter((at) => clock.now() - at <= FRESH_MS).length;
      return (fresh >= MIN_WITNESSES && fresh > (serving?.() ?? 0) / 2) || isAbsent?.(member.id) === true;
    },
    heard(member, witness) {
      const witnesses = reports.get(keyOf(member));
      witnesses?.delete(witness);
      if (witnesses?.size === 0) reports.delete(keyOf(member));
    },
  };
}
