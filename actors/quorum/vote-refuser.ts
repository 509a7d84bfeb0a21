import { fenceText } from '#contract/primitives.ts';

import { RefusalQuota } from './refusal-quota.ts';
import type { PreparedVote, QuorumScope } from './quorum-scope.ts';
import type { VoteCommits } from './vote-commits.ts';
import { voteRowOf } from './vote-rows.ts';

/** Returns a function that refuses a vote. It stores the refusal, unless its device has exceeded its quota of stored refusals. */
export function createVoteRefuser(scope: QuorumScope, commits: VoteCommits): (vote: PreparedVote, reason: string) => void {
  const { context, services, job, epoch, owner } = scope;
  const { leases, cast, open } = scope.ballots;
  /** Leases whose attempt ended because its vote was refused. */
  const ended = new Set<string>();
  const refusals = new RefusalQuota();

  return (vote, reason) => {
    const fence = fenceText(vote.message.fence);
    const lease = leases.get(fence);
    // The first refusal of a device's own lease ends the attempt, so it is always stored.
    const endsAttempt = lease?.device === vote.device && !cast.has(fence) && !ended.has(fence);
    if (endsAttempt) ended.add(fence);
    else if (!refusals.take(vote.device)) return void vote.from.voteSettled({ fence: vote.message.fence, outcome: 'refused', reason });
    services.log.warn({ job: job.id, shard: vote.message.shard, device: vote.device, reason }, 'vote refused');
    const row = voteRowOf(scope, vote, { shardId: lease?.shardId ?? 0, refusal: reason, at: context.clock.wall() });
    // The lease decides, because a vote may name any shard.
    const isLate = lease !== undefined && !open.has(lease.index);
    commits.submit({ type: 'refuse', partition: job.partition, epoch, vote: row, isLate }, (outcome) => {
      vote.from.voteSettled({ fence: vote.message.fence, outcome: 'refused', reason });
      // The refusal ended the sender's attempt, so the shard may need another one.
      if (outcome.applied) owner.reopened({ index: vote.message.shard });
    });
  };
}
