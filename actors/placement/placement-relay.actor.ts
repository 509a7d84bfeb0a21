import type { GridCluster } from '#actors/grid-cluster.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import { type Blocks, PlacementProtocol, type PlacementRef } from './placement.protocol.ts';

export interface PlacementRelayArgs {
  readonly cluster: GridCluster;
  readonly local: PlacementRef;
}

const ASK = { timeoutMs: 3_000 };

function sumByKey<K>(maps: readonly (ReadonlyMap<K, number> | undefined)[]): Map<K, number> {
  const sums = new Map<K, number>();
  for (const map of maps) for (const [key, count] of map ?? []) sums.set(key, (sums.get(key) ?? 0) + count);
  return sums;
}

/** What blocks a job on the devices of all coordinators; null if no coordinator has it open. */
function together(answers: readonly (Blocks | null)[]): Blocks | null {
  const all = answers.filter((blocks) => blocks !== null);
  if (all.length === 0) return null;
  return {
    reasons: sumByKey(all.map(({ reasons }) => reasons)),
    holders: sumByKey(all.map(({ holders }) => holders)),
    eligible: all.reduce((sum, { eligible }) => sum + eligible, 0),
    connected: all.flatMap(({ connected }) => connected),
    overQuota: all.some(({ overQuota }) => overQuota),
  };
}

/**
 * Each coordinator places shards of all jobs on the devices connected to it, so a job's placement messages go to all coordinators. A
 * coordinator that is new, or missed them, reads them from the store. Device messages stay on the device's coordinator.
 */
export const placementRelayActor = defineActor({
  protocol: PlacementProtocol,
  mailbox: { capacity: 65_536 },
  start(context, { cluster, local }: PlacementRelayArgs) {
    const all = (): PlacementRef[] => [local, ...cluster.others('placement', PlacementProtocol).values()];

    /**
     * Asks the placement actor of every coordinator without blocking the mailbox, and merges the replies. The local one must reply; another
     * that does not is skipped, unless `required` is `all`.
     */
    function gathered<T, R>(
      question: (placement: PlacementRef) => Promise<T>,
      merge: (answers: readonly T[]) => R,
      required: 'local' | 'all' = 'local',
    ): R {
      return context.answerLater<R>((reply) => {
        context.pipe(Promise.allSettled(all().map(question)), (settled) => {
          const answers = settled.ok ? settled.value : [];
          const missing = (required === 'all' ? answers : answers.slice(0, 1)).find((answer) => answer.status === 'rejected');
          if (missing !== undefined) return reply.reject(missing.reason);
          return reply.resolve(merge(answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []))));
        });
      });
    }

    return {
      open(job) {
        for (const placement of all()) placement.open(job);
      },
      closed(job) {
        for (const placement of all()) placement.closed(job);
      },
      wake(job) {
        for (const placement of all()) placement.wake(job);
      },
      lost(job) {
        for (const placement of all()) placement.lost(job);
      },
      turnEnded: () => {},
      session: (session) => void local.session(session),
      withdraw: (session) => void local.withdraw(session),
      vacated: (vacated) => void local.vacated(vacated),
      freed: (freed) => void local.freed(freed),
      condition: (condition) => void local.condition(condition),
      taken: (taken) => void local.taken(taken),
      // Other coordinators poll the policies.
      policiesChanged: () => void local.policiesChanged(),
      hold: (hold) => void local.hold(hold),
      pardoned(pardon) {
        for (const placement of all()) placement.pardoned(pardon);
      },
      pauses: (device) =>
        gathered(
          (placement) => placement.pauses(device, ASK),
          (all) => all.flat(),
        ),
      ledgers: (device) =>
        gathered(
          (placement) => placement.ledgers(device, ASK),
          (all) => all.flat(),
        ),
      completeLedgers: () =>
        gathered(
          (placement) => placement.ledgers(undefined, ASK),
          (all) => all.flat(),
          'all',
        ),
      attemptCounts: () => gathered((placement) => placement.attemptCounts(undefined, ASK), sumByKey),
      blocks: (of) => gathered((placement) => placement.blocks(of, ASK), together),
    };
  },
});
