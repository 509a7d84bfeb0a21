import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { AttemptEvent } from '#actors/job/job-events.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import { adaptsMemory, grownLimit, limitBefore } from '#actors/services/scheduling/memory.ts';
import { mibWords } from '#contract/agent/machine-limits.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { RECLAIMED } from '#store/history.ts';
import { headlineOf, quoteNote } from '#contract/jobs/failure-words.ts';
import { NOTE } from '#contract/jobs/job-notes.ts';

import type { EndArgs } from './end-committer.ts';
import type { ShardProtocol } from './shard.protocol.ts';
import type { EndState, LiveAttempt } from './shard.state.ts';

/** A grown shard waits at least this long for a large machine that may only be restarting. */
const ABSENCE_MS = 4 * 60_000;
/** A higher limit does not change a heap size that the job sets. */
const OWN_HEAP = /-Xmx\d|--max[-_]old[-_]space[-_]size=/;

export type GrowthArgs = EndArgs & { readonly placement: Pick<GridPlacement, 'memoryOffers'> };
export type Reported = Pick<AttemptEvent, 'damagedObject' | 'seconds' | 'failure' | 'limitMiB' | 'nextLimitMiB' | 'doubtedOn'>;
type End = (attempt: LiveAttempt, state: EndState, reason: string, reported: Reported) => void;

/** Node or Java has ended by itself, below the limit. */
const isFullHeap = ({ failure }: Reported): boolean => failure !== undefined && failure.cause !== 'limit';

/** Repeats the shards that ran out of memory with a higher limit, or fails them if no machine may give that. */
export function createMemoryGrowth(context: Context<typeof ShardProtocol>, { job, placement, owner }: GrowthArgs, end: End) {
  const grown = new Set<number>();
  const unmetSince = new Map<number, number>();
  let mostMiB = 0;

  function askLimit(exceeded: number, then: (limitMiB: number | null) => void): void {
    // Without an answer the limit doubles. Placement reports the shard as unmet if that is too much.
    context.pipe(placement.memoryOffers({ spec: job.spec, tenant: job.tenant }, FORWARDED_ASK), (offers) =>
      then(grownLimit(job.spec, exceeded, offers.ok ? offers.value : [Infinity])),
    );
  }

  function fail(attempt: LiveAttempt, exceeded: number, reported: Reported = {}): void {
    const message = isFullHeap(reported)
      ? `the program’s heap was full with a memory limit of ${mibWords(exceeded)}, and no connected machine may give it much more: raise its own heap size if it sets one, or split the work into more shards`
      : `the program needs more than ${mibWords(exceeded)} of memory, and no connected machine may give it much more: split the work into more shards, or add a larger machine`;
    // Without `limit`, clients do not suggest a retry with a limit that would wait for ever.
    const failure = { ...reported.failure, cause: 'limit', limit: undefined, message } as const;
    end(attempt, 'failed', headlineOf(failure) + quoteNote(failure), { ...reported, failure });
  }

  return {
    /** Returns false if more memory is no remedy for this failure. */
    failed(attempt: LiveAttempt, reported: Reported): boolean {
      const limit = reported.failure?.limit;
      if (limit?.name !== 'memoryMiB' || !adaptsMemory(job.spec)) return false;
      if (isFullHeap(reported) && OWN_HEAP.test(JSON.stringify([job.spec.run, job.spec.env]))) return false;
      const exceeded = Math.max(job.spec.limits.memoryMiB, reported.limitMiB ?? Math.floor(limit.value));
      unmetSince.delete(attempt.index);
      askLimit(exceeded, (nextLimitMiB) => {
        if (nextLimitMiB === null) return fail(attempt, exceeded, reported);
        const reason = `it needed more than ${mibWords(exceeded)} of memory, and is repeated with ${mibWords(nextLimitMiB)}`;
        mostMiB = Math.max(mostMiB, nextLimitMiB);
        const needed = `${grown.add(attempt.index).size === 1 ? 'a shard' : `${grown.size} shards`} needed more than 2 GiB of memory`;
        owner.grew(`${NOTE}${needed} and started again with up to ${mibWords(mostMiB)}; a given memory limit avoids the repetition`);
        end(attempt, 'released', reason, { ...reported, nextLimitMiB });
      });
      return true;
    },
    /** Ends a lease with `unmetMiB`. The shard keeps waiting, gets a limit that a machine may give now, or fails. */
    unmet(attempt: LiveAttempt, unmetMiB: number): void {
      const [exceeded, now] = [limitBefore(unmetMiB), context.clock.now()];
      const since = unmetSince.get(attempt.index) ?? now;
      askLimit(exceeded, (limitMiB) => {
        if (limitMiB === null) unmetSince.set(attempt.index, since);
        else unmetSince.delete(attempt.index);
        if (limitMiB === null && now - since >= ABSENCE_MS) fail(attempt, exceeded);
        else end(attempt, 'released', RECLAIMED, { nextLimitMiB: limitMiB ?? unmetMiB });
      });
    },
  };
}
