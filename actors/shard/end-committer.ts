import type { JobRef } from '#actors/job/job.protocol.ts';
import type { AttemptEvent } from '#actors/job/job-events.protocol.ts';
import type { Services } from '#actors/services.ts';
import { continuesOnFailure } from '#contract/jobs/job-spec.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { RECLAIMED } from '#store/history.ts';
import type { JobRow } from '#store/rows.ts';
import { OPEN_SHARD_STATES } from '#store/rules/shard-rules.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import type { ShardProtocol } from './shard.protocol.ts';
import type { EndState } from './shard.state.ts';

export interface EndArgs {
  readonly services: Pick<Services, 'commitQueue'>;
  readonly job: JobRow;
  readonly epoch: number;
  readonly owner: JobRef;
}

export type AttemptEnd = Omit<AttemptEvent, 'job' | 'event'> & {
  readonly state: EndState;
  readonly checkpointMs?: number | undefined;
  readonly isRevision?: true;
};

/** Returns a function that commits the end of an attempt, and then tells the job whether its shard has failed or needs another attempt. */
export function createEndCommitter(
  context: Context<typeof ShardProtocol>,
  { services, job, epoch, owner }: EndArgs,
  closeShard: (index: number) => void,
): (end: AttemptEnd) => void {
  const { retry } = job.spec;
  const pause = retry === undefined ? {} : { pause: { firstMs: retry.pauseSeconds * 1_000, maxMs: retry.maxPauseSeconds * 1_000 } };
  const limit = continuesOnFailure(job.spec) ? { failShardAt: job.spec.maxFailures } : {};

  return ({ index, fence, state, reason, damagedObject, seconds, failure, nextLimitMiB, checkpointMs, doubtedOn, isRevision }) => {
    const at = context.clock.wall();
    const change = {
      type: 'end',
      partition: job.partition,
      epoch,
      fence,
      state,
      reason,
      at,
      seconds,
      checkpointMs,
      failure,
      nextLimitMiB,
      ...pause,
      ...limit,
      revision: isRevision && { maxFailures: job.spec.maxFailures },
      ...(doubtedOn !== undefined && { deferShardAt: job.spec.maxFailures }),
    } as const;
    // Failures may wait for a group commit. Lost or released work is committed at once, so that it is leased again soon.
    const lost = state !== 'failed';
    context.pipe(services.commitQueue.submitUnbounded([change], { soon: lost }), (result) => {
      if (!result.ok) {
        if (isHandedOver(result.error)) return context.stop();
        throw result.error;
      }
      const [{ applied, shardState, failures } = { applied: false, shardState: null, failures: 0 }] = result.value;
      if (reason !== RECLAIMED) owner.disturbed();
      if (doubtedOn !== undefined && result.value[0]?.isDoubted === true)
        return void owner.doubted({ index, fence, device: doubtedOn, reason, failure, seconds });
      const hasFailed = state === 'failed' && failures >= job.spec.maxFailures;
      // A commit whose answer was lost is repeated, and then applies nothing. The job must still learn that the shard has failed.
      const isClosed = hasFailed && shardState === 'failed';
      // An accepted shard needs no other attempt.
      if (!isClosed && (!applied || shardState === null || !OPEN_SHARD_STATES.includes(shardState))) return;
      if (hasFailed) {
        if (isClosed) closeShard(index);
        owner.shardFailed({ index, attempts: isRevision ? 1 : failures, fence, reason, failure, damagedObject });
      } else {
        owner.reopened({ index, lost, fence });
      }
    });
  };
}
