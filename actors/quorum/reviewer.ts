import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { comparatorOf, maxErrorOf } from '#contract/jobs/spec/trust.ts';
import type { VoteRow } from '#store/rows.ts';

import type { OpenShard } from './open-shards.ts';
import type { QuorumScope } from './quorum-scope.ts';
import type { ReviewAnswer, ReviewRequest } from './quorum.protocol.ts';
import type { ShardBallot } from './quorum.state.ts';
import { countedVotes, isContested, review, votesByShard } from './review.ts';
import type { TrustRegistry } from './trust-registry.ts';
import { reasonOf } from './unreachable.ts';

/** The number of changes that a review submits at once, below the capacity of the group commit. */
const REVIEW_BATCH = 2_000;

/** Judges accepted results again with their voters' current reputation, and withdraws those that are no longer confirmed. */
export function createReviewer(
  scope: QuorumScope,
  registry: Pick<TrustRegistry, 'refresh'>,
): (request: ReviewRequest) => Promise<ReviewAnswer> {
  const { context, services, job, epoch, rule, trust, ballots, leaves, outputs } = scope;
  const comparator = comparatorOf(job.spec);

  async function takeBack(shard: OpenShard, ballot: ShardBallot, core: 'dispute' | null): Promise<number | null> {
    const { partition, id } = job;
    const change = { type: 'reopen', partition, epoch, job: id, shardId: shard.id, core, at: context.clock.wall() } as const;
    const [outcome] = await services.commitQueue.submitUnbounded([change]);
    if (outcome?.applied !== true) return null;
    ballot.planned = ballot.votes.length + 1;
    leaves.takenBack(shard.index);
    ballots.reopen({ ...shard, coreOnly: core !== null }, ballot);
    return shard.index;
  }

  return async ({ shards, votes, lastWord: escalates, again = false }) => {
    const byShard = votesByShard(votes);
    const values = await outputs.valuesOf(votes.filter((vote) => isContested(byShard.get(vote.index) ?? [])));
    if (!again) await Promise.all([rule.type === 'belief' ? trust.reload() : null, registry.refresh()]);
    await trust.recall(votes);
    const isGood = ({ device }: VoteRow): boolean => !trust.isRevoked(device);
    const ballotOf = (index: number): ShardBallot => ballots.ballotOf((byShard.get(index) ?? []).filter(isGood), values);
    const groupsOf = (index: number): readonly string[] =>
      comparator === null
        ? (byShard.get(index) ?? []).filter(isGood).map((vote) => vote.output.sha256)
        : ballotOf(index).votes.map((vote) => vote.group);
    // Under a fixed quorum, only the votes of devices that were revoked since can change a decision.
    const doubted = rule.type === 'belief' ? shards : shards.filter(({ index }) => !(byShard.get(index) ?? []).every(isGood));
    if (rule.type === 'quorum' && doubted.length === 0)
      return { reopened: [], lost: [], confirmations: countedVotes(shards, groupsOf, rule.votes) };
    const confirmations = new Map(rule.type === 'quorum' ? countedVotes(shards, groupsOf, rule.votes) : []);
    const lost: { index: number; reason: string }[] = [];
    const doubtful: (() => Promise<number | null>)[] = [];
    /** The merge shard reads all other results, so it is not reopened while one of them is open. The next review judges it again. */
    const mustWait = (index: number): boolean => index === mapShardCount(job.spec) && (doubtful.length > 0 || !ballots.open.isEmpty);
    for (const { shard, ballot, decision, belief, by } of review(doubted, ballotOf, { rule, fleet: trust, escalates })) {
      if (decision === 'accept') confirmations.set(shard.index, { belief, by });
      else if (decision === 'unreachable') lost.push({ index: shard.index, reason: reasonOf(ballot, trust, maxErrorOf(job.spec) ?? 0) });
      else if (!mustWait(shard.index)) doubtful.push(() => takeBack(shard, ballot, decision === 'core' ? 'dispute' : null));
    }
    const reopened: number[] = [];
    for (let i = 0; i < doubtful.length; i += REVIEW_BATCH) {
      const taken = await Promise.all(doubtful.slice(i, i + REVIEW_BATCH).map((take) => take()));
      reopened.push(...taken.filter((index) => index !== null));
    }
    return { reopened, lost, confirmations };
  };
}
