import { fenceText, type Fence } from '#contract/primitives.ts';
import type { ShardOutcome } from '#store/appended-shards.ts';
import type { Change, ReputationUpdate, Outcome } from '#store/changes.ts';

import { watchDisagreement } from './disagreement.ts';
import type { OpenShard } from './open-shards.ts';
import type { PreparedVote, QuorumScope } from './quorum-scope.ts';
import { classOf, judge, type ShardBallot, type BallotVerdict } from './quorum.state.ts';
import { reputationUpdatesOf } from './reputation-updates.ts';
import { watchSameOwner } from './same-owner.ts';
import type { KnownLease } from './vote-checks.ts';
import { VoteCommits } from './vote-commits.ts';
import { createVoteRefuser } from './vote-refuser.ts';
import { outcomeOf, reportOf, voteRowOf } from './vote-rows.ts';

/** A vote that passed its checks, the change that stores it, and what follows once the change is committed. */
export interface PendingVote {
  readonly vote: PreparedVote;
  readonly change: Change;
  /** Returns whether the vote counts. */
  readonly committed: (outcome: Outcome) => boolean;
}

/** Applies checked votes to their ballots and commits the decisions. Devices and the JobActor are notified only after the commit. */
export interface VoteCounter {
  /** Adds the vote to its ballot. Later votes on the shard wait until it is committed. */
  add(vote: PreparedVote, lease: KnownLease, at: number): PendingVote;
  /** Commits votes of one device together, and acknowledges them in one message. */
  commit(votes: readonly PendingVote[]): void;
  refuse(vote: PreparedVote, reason: string): void;
  /** Reopens an accepted shard, or with `core` sends a shard to a trusted device. */
  reopen(shard: OpenShard, ballot: ShardBallot, core: 'audit' | 'dispute' | null, done?: (isReopened: boolean) => void): void;
  /** Accepts a shard whose stored votes have become sufficient without a further vote. */
  accept(shard: OpenShard, ballot: ShardBallot, verdict: BallotVerdict): void;
  /** Reports to the JobActor if the votes on a shard keep disagreeing. */
  readonly noteDisagreement: (index: number, ballot: ShardBallot, isAccepted: boolean) => void;
}

/** @param onCommitted called after each commit, which may have unblocked waiting votes */
export function createVoteCounter(scope: QuorumScope, onCommitted: () => void): VoteCounter {
  const { context, job, epoch, owner, rule, trust, ballots, voteOrder, leaves } = scope;
  const { cast, open } = ballots;
  const { partition } = job;
  const commits = new VoteCommits(scope, onCommitted);
  const refuse = createVoteRefuser(scope, commits);
  const noteDisagreement = watchDisagreement({ spec: job.spec, rule, fleet: trust, owner, open, now: () => context.clock.now() });
  const noteSameOwner = watchSameOwner(rule, owner);

  function reputationUpdates(vote: PreparedVote, ballot: ShardBallot, verdict: BallotVerdict): readonly ReputationUpdate[] {
    const updates = reputationUpdatesOf(ballot, verdict, trust);
    return vote.trusted ? updates : [{ device: vote.device, kind: 'voted' }, ...updates];
  }

  function add(vote: PreparedVote, lease: KnownLease, at: number): PendingVote {
    const { message, device } = vote;
    const index = message.shard;
    trust.recordVoter(device, vote.principal, vote.trusted, vote.platform);
    const ballot = ballots.of(index);
    const row = voteRowOf(scope, vote, { shardId: lease.shardId, refusal: null, at });
    ballots.add(ballot, row, scope.outputs.valueOf(vote));
    const report = reportOf(vote);
    const verdict = judge(ballot, rule, trust);
    // While the shard waits for a trusted device, no other device can decide it.
    const awaitsTrusted = open.get(index)?.coreOnly === true && verdict.by !== 'core';
    const decision = awaitsTrusted || verdict.decision === 'unreachable' ? 'none' : verdict.decision;
    const shard = decision === 'accept' ? ballots.close(index) : open.get(index);
    const { seconds } = message;
    // `restsOn` is the number of earlier votes on which the decision is based.
    const change = { type: 'vote', partition, epoch, vote: row, decision, restsOn: ballot.votes.length - 1, report, seconds } as const;
    const accepted = decision === 'accept' && verdict.leading !== null ? { accepted: verdict.leading.output } : {};
    const reputation =
      rule.type === 'belief' ? { reputationUpdates: { app: trust.app, updates: reputationUpdates(vote, ballot, verdict) } } : {};
    cast.set(fenceText(message.fence), message.signature);
    voteOrder.hold(index);

    function committed(outcome: Outcome): boolean {
      if (!outcome.applied) {
        ballots.drop(ballot, device);
        cast.delete(fenceText(message.fence));
        if (shard !== undefined) open.open(shard);
        refuse(vote, 'the attempt had ended before its vote came');
        voteOrder.release(index);
        return false;
      }
      leaves.voted(row, vote.publicKey);
      noteDisagreement(index, ballot, decision === 'accept');
      commits.counted(index, message.fence, vote.device);
      if (decision === 'another' || decision === 'core') {
        ballot.planned += 1;
        if (decision === 'core' && shard !== undefined) open.open({ ...shard, coreOnly: true });
        owner.reopened({ index });
      }
      const known = job.spec.open !== undefined && ballot.votes.length === 1 ? outcomeOf(vote) : undefined;
      if (decision === 'accept') auditOrAnnounce(index, ballot, verdict, shard, known);
      else voteOrder.release(index);
      return true;
    }
    return { vote, change: { ...change, ...accepted, ...reputation }, committed };
  }

  /** An unpredictable draw may send an accepted result to a trusted device before the JobActor learns of it. */
  function auditOrAnnounce(
    index: number,
    ballot: ShardBallot,
    verdict: BallotVerdict,
    shard: OpenShard | undefined,
    outcome?: ShardOutcome,
  ): void {
    function done(isReopened: boolean): void {
      if (!isReopened) announce(index, verdict, outcome);
      voteOrder.release(index);
    }
    if (ballot.votes.length > 1) ballot.learned = true;
    const isDrawn = verdict.by === 'belief' && shard !== undefined && scope.isAudited(job.id, index);
    if (isDrawn && trust.hasPresentTrustedBesides(new Set(ballot.votes.map((vote) => vote.device)), classOf(ballot)))
      reopen(shard, ballot, 'audit', done);
    else done(false);
  }

  function announce(index: number, verdict: BallotVerdict, outcome?: ShardOutcome): void {
    noteSameOwner(ballots.of(index), verdict);
    leaves.settled(index, verdict, ballots.of(index).votes.length);
    ballots.forget(index);
    if (verdict.leading !== null) commits.provisional(index, verdict.leading.output, outcome);
  }

  function reopen(shard: OpenShard, ballot: ShardBallot, core: 'audit' | 'dispute' | null, done?: (isReopened: boolean) => void): void {
    commits.submit({ type: 'reopen', partition, epoch, job: job.id, shardId: shard.id, core, at: context.clock.wall() }, ({ applied }) => {
      if (applied) {
        ballot.planned = ballot.votes.length + 1;
        ballots.reopen({ ...shard, coreOnly: core !== null }, ballot);
        owner.reopened({ index: shard.index });
      }
      done?.(applied);
    });
  }

  return {
    add,
    refuse,
    reopen,
    noteDisagreement,
    commit(votes) {
      const [first] = votes;
      if (first === undefined) return;
      commits.submitAll(
        votes.map(({ change }) => change),
        (outcomes) => {
          const accepted: Fence[] = [];
          for (const [n, { vote, committed }] of votes.entries()) {
            const outcome = outcomes[n];
            if (outcome !== undefined && committed(outcome)) accepted.push(vote.message.fence);
          }
          if (accepted.length > 0) first.vote.from.votesAccepted(accepted);
        },
      );
    },
    accept({ id: shardId, index }, ballot, verdict) {
      if (verdict.leading === null) return;
      const { output } = verdict.leading;
      voteOrder.hold(index);
      commits.submit({ type: 'accept', partition, epoch, job: job.id, shardId, output, restsOn: ballot.votes.length }, ({ applied }) => {
        if (applied) {
          ballots.close(index);
          announce(index, verdict);
        }
        voteOrder.release(index);
      });
    },
  };
}
