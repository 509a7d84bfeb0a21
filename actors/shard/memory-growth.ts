import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { AttemptEvent } from '#actors/job/job-events.protocol.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import { adaptsMemory, grownLimit, limitBefore, revisedLimit } from '#actors/services/scheduling/memory.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MIB } from '#contract/primitives.ts';
import type { Context, Timer } from '#runtime/actor/actor.ts';
import { type GrownShard, RECLAIMED } from '#store/history.ts';
import { headlineOf, quoteNote } from '#contract/jobs/failure-words.ts';

import type { AttemptEnd, EndArgs } from './end-committer.ts';
import type { ShardProtocol } from './shard.protocol.ts';
import type { EndState, LiveAttempt } from './shard.state.ts';

/** A shard whose memory limit was raised waits at least this long for a large machine that may only be restarting. */
const ABSENCE_MS = 4 * 60_000;
const CHECK_MS = 30_000;
/** A higher limit does not change a heap size that the job sets. */
const HEAP_SIZE_OPTION = /-Xmx\d|--max[-_]old[-_]space[-_]size=/;

export type GrowthArgs = EndArgs & {
  readonly placement: Pick<GridPlacement, 'memoryOffers'>;
  readonly services: Services<'grownShards'>;
  readonly isPaused: () => boolean;
};
export type Reported = Pick<AttemptEvent, 'damagedObject' | 'seconds' | 'failure' | 'limitMiB' | 'nextLimitMiB' | 'doubtedOn'>;
type End = (attempt: LiveAttempt, state: EndState, reason: string, reported: Reported) => void;

/** Node or Java has ended by itself, below the limit. */
const isFullHeap = ({ failure }: Reported): boolean => failure !== undefined && failure.cause !== 'limit';

function shortageOf(exceeded: number, reported: Reported = {}): Pick<AttemptEnd, 'reason' | 'failure'> {
  const message = isFullHeap(reported)
    ? `the program’s heap was full with a memory limit of ${sizeText(exceeded * MIB)}, and no connected machine may give it much more: raise its own heap size if it sets one, or split the work into more shards`
    : `the program needs more than ${sizeText(exceeded * MIB)} of memory, and no connected machine may give it much more: split the work into more shards, or add a larger machine`;
  // Without `limit`, clients do not suggest a retry with a limit that would wait for ever.
  const failure = { ...reported.failure, cause: 'limit', limit: undefined, message } as const;
  return { reason: headlineOf(failure) + quoteNote(failure), failure };
}

/** Repeats the shards that ran out of memory with a higher limit, or fails them if no machine may give that. */
export function createMemoryGrowth(context: Context<typeof ShardProtocol>, args: GrowthArgs, end: End, commit: (end: AttemptEnd) => void) {
  const { job, placement, owner, services, isPaused } = args;
  const grown = new Set<number>();
  /** By shard: since when no machine has been able to give it enough memory. */
  let unmetSince = new Map<number, number>();
  let highestLimitMiB = 0;
  let timer: Timer | undefined;

  const askOffers = (): Promise<number[]> => placement.memoryOffers({ spec: job.spec, tenant: job.tenant }, FORWARDED_ASK);

  function scheduleCheck(): void {
    timer ??= context.after(CHECK_MS, () => {
      timer = undefined;
      context.pipe(services.store.grownShards(job.id), (read) => {
        if (!read.ok || read.value.length > 0) scheduleCheck();
        const waiting = read.ok && !isPaused() ? read.value.filter(({ isWaiting }) => isWaiting) : [];
        if (waiting.length === 0) unmetSince.clear();
        else context.pipe(askOffers(), (offers) => revise(waiting, offers.ok ? offers.value : []));
      });
    });
  }

  /** Each shard keeps waiting, gets a limit that a machine may give now, or fails. Without any machine it waits, as other shards do. */
  function revise(waiting: readonly GrownShard[], offers: readonly number[]): void {
    const now = context.clock.now();
    const before = unmetSince;
    unmetSince = new Map();
    for (const { index, fence, memoryMiB } of offers.length === 0 ? [] : waiting) {
      const nextLimitMiB = revisedLimit(job.spec, memoryMiB, offers);
      const since = before.get(index) ?? now;
      const revision = { index, fence, isRevision: true } as const;
      if (nextLimitMiB === memoryMiB) continue;
      if (nextLimitMiB !== null) commit({ ...revision, state: 'released', reason: RECLAIMED, nextLimitMiB });
      else if (now - since >= ABSENCE_MS) commit({ ...revision, state: 'failed', ...shortageOf(limitBefore(memoryMiB)) });
      else unmetSince.set(index, since);
    }
  }

  // Limits may have been raised before a restart.
  if (adaptsMemory(job.spec)) scheduleCheck();

  return {
    /** Returns false if more memory is no remedy for this failure. */
    failed(attempt: LiveAttempt, reported: Reported): boolean {
      const limit = reported.failure?.limit;
      if (limit?.name !== 'memoryMiB' || !adaptsMemory(job.spec)) return false;
      if (isFullHeap(reported) && HEAP_SIZE_OPTION.test(JSON.stringify([job.spec.run, job.spec.env]))) return false;
      const exceeded = Math.max(job.spec.limits.memoryMiB, reported.limitMiB ?? Math.floor(limit.value));
      context.pipe(askOffers(), (offers) => {
        // Without an answer the limit doubles. The next check revises it if that is too much.
        const nextLimitMiB = grownLimit(job.spec, exceeded, offers.ok ? offers.value : [Infinity]);
        if (nextLimitMiB === null) {
          const { reason, failure } = shortageOf(exceeded, reported);
          return end(attempt, 'failed', reason, { ...reported, failure });
        }
        const reason = `it needed more than ${sizeText(exceeded * MIB)} of memory, and is repeated with ${sizeText(nextLimitMiB * MIB)}`;
        highestLimitMiB = Math.max(highestLimitMiB, nextLimitMiB);
        const needed = `${grown.add(attempt.index).size === 1 ? 'a shard' : `${grown.size} shards`} needed more than 2 GiB of memory`;
        owner.grew(`${needed} and started again with up to ${sizeText(highestLimitMiB * MIB)}; a given memory limit avoids the repetition`);
        end(attempt, 'released', reason, { ...reported, nextLimitMiB });
        context.pipe(services.commitQueue.answered(), scheduleCheck);
      });
      return true;
    },
  };
}
