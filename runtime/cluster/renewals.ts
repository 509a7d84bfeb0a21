import type { Clock } from '#runtime/actor/host.ts';

import type { NodeLife, NodeRow } from './cluster-store.ts';

/**
 * For how long the nodes have not renewed their leases, by this process's monotonic clock. The database measures leases by its
 * calendar: one that is set back by a minute prolongs them all by a minute, those of the dead as well.
 *
 * Who has not renewed for a whole TTL can be ended, because it relies on nothing any more. Its deadline lies TTL less the margin
 * after the moment in which it sent its last renewal, by its own clock. That was before the renewal was first seen here, and the
 * look that still found no other began a TTL after that. So the deadline has passed by both clocks, unless they go apart by more
 * than the margin's share of the TTL: a quarter, where real ones differ by less than a thousandth. Nor is it prolonged meanwhile:
 * `ClusterStore.expire` ends only who has not renewed since.
 */
export interface Renewals {
  /** What the database answered when it was asked at `asked`. */
  saw(nodes: readonly NodeRow[], asked: number): void;
  /** For how long, at least, this life had not renewed its lease when it was looked at last, in ms. */
  missingMs(life: NodeLife): number;
}

interface Seen {
  readonly renewal: string;
  /** When it was seen first. */
  readonly at: number;
  readonly missingMs: number;
}

export function createRenewals(clock: Clock): Renewals {
  let last = new Map<string, Seen>();
  const keyOf = ({ id, incarnation }: NodeLife): string => `${incarnation} ${id}`;

  return {
    saw(nodes, asked) {
      const now = clock.now();
      last = new Map(
        nodes.map((node) => {
          const before = last.get(keyOf(node));
          const isSame = before?.renewal === node.renewal;
          return [keyOf(node), isSame ? { ...before, missingMs: asked - before.at } : { renewal: node.renewal, at: now, missingMs: 0 }];
        }),
      );
    },
    missingMs: (life) => last.get(keyOf(life))?.missingMs ?? 0,
  };
}
