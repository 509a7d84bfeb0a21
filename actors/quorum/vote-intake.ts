import type { IncomingVotes } from '#actors/job/job-events.protocol.ts';
import { REPLACED } from '#contract/exec/entered.ts';
import { needsDistinctOwners } from '#contract/jobs/spec/trust.ts';
import { fenceText, type ObjectRef } from '#contract/primitives.ts';
import { isTemporary } from '#store/principal.ts';

import type { MeasuredOutputs } from './outputs.ts';
import type { MeasuredVote, PreparedVote, QuorumScope } from './quorum-scope.ts';
import { ShardClaims } from './shard-claims.ts';
import { type KnownLease, openBatch, refusalByHash, refusalByLease, refusalBySignature, createCachingVerifier } from './vote-checks.ts';
import type { PendingVote, VoteCounter } from './vote-counter.ts';

/** Checks votes in this order: the lease, the hash, the signature. Those that pass go to the VoteCounter. */
export interface VoteIntake {
  admit(vote: PreparedVote, stored: ObjectRef | null): void;
  admitBatch(votes: IncomingVotes, measured: MeasuredOutputs): void;
  /** Continues with the votes that have waited for the commit of an earlier vote on their shard. */
  judgeReady(): void;
}

export function createVoteIntake(
  scope: QuorumScope,
  counter: VoteCounter,
  claims: ShardClaims,
  signatureRefusal = refusalBySignature,
): VoteIntake {
  const { context, services, job, rule, trust, ballots, voteOrder } = scope;
  const { leases, cast, open } = ballots;
  const verifyBatch = createCachingVerifier();
  /** The fences of votes that counted when they were sent `again`. The first copy may still arrive, and is no replay. */
  const countedAsResent = new Set<string>();

  function judgeReady(): void {
    for (const ofDevice of Map.groupBy(voteOrder.takeReady(), ({ vote }) => vote.from).values()) judgeAll(ofDevice);
  }

  /** Votes of one device. They share one timestamp, so that the store can keep them in one row. */
  function judgeAll(arrivals: readonly MeasuredVote[]): void {
    const at = context.clock.wall();
    const pending: PendingVote[] = [];
    for (const { vote, stored } of arrivals) {
      const lease = check(vote, stored);
      if (lease !== null) pending.push(counter.add(vote, lease, at));
    }
    counter.commit(pending);
  }

  /** Returns the lease under which the vote counts, or null if the vote waits or has been answered. */
  function check(vote: PreparedVote, stored: ObjectRef | null): KnownLease | null {
    const { message } = vote;
    if (voteOrder.wait(message.shard, { vote, stored })) return null;
    const fence = fenceText(message.fence);
    const lease = leases.get(fence);
    // The vote has counted, and its acknowledgement was lost with a session or a restart of this actor.
    if (lease?.device === vote.device && cast.get(fence) === message.signature && (vote.again || countedAsResent.delete(fence))) {
      vote.from.voteSettled({ fence: message.fence, outcome: 'accepted' });
      return null;
    }
    // A quarantined device gets no leases, so an operator may have lifted the quarantine.
    if (vote.hasFreshReputation !== true && refusalByQuarantine(vote.device) !== null) {
      context.pipe(trust.refresh(), () => judgeAll([{ vote: { ...vote, hasFreshReputation: true }, stored }]));
      return null;
    }
    const reason =
      refusalByLease(message, {
        lease,
        device: vote.device,
        open: open.has(message.shard),
        replayed: cast.has(fence),
        hasVoted: ballots.hasVoted(message.shard, vote.device),
      }) ??
      (scope.isReplaced?.(message.fence) === true ? REPLACED : null) ??
      refusalByQuarantine(vote.device) ??
      (vote.trusted && rule.type === 'belief' ? null : ballots.refusalByClass(message.shard, lease)) ??
      (needsDistinctOwners(job.spec) || (isTemporary(vote.principal) && !vote.trusted)
        ? ballots.refusalByOwner(message.shard, vote.principal)
        : null) ??
      refusalByHash(message, stored) ??
      (vote.problem ? `the outputs are invalid: ${vote.problem}` : null) ??
      (vote.proven === undefined
        ? signatureRefusal(message, vote.publicKey, claims.of(message.shard), verifyBatch)
        : vote.proven
          ? null
          : 'the signature is not valid for this vote');
    if (reason === null && vote.again) countedAsResent.add(fence);
    if (reason === null && lease !== undefined) return lease;
    counter.refuse(vote, reason ?? 'no such lease');
    return null;
  }

  function admitBatch({ message, ...sender }: IncomingVotes, { stored, values: compared, problems }: MeasuredOutputs): void {
    const { job: id, signature, votes } = message;
    const { proven, leaves } = openBatch(message, sender.publicKey, (index) => claims.of(index));
    const arrivals: MeasuredVote[] = [];
    for (const [n, one] of votes.entries()) {
      const single = { type: 'vote', job: id, signature, ...one } as const;
      const value = compared?.get(one.output.sha256) ?? null;
      const vote = { ...sender, message: single, place: { leaves, index: n }, proven, value, problem: problems?.get(one) };
      const output = stored.get(one.output.sha256) ?? null;
      if (vote.again) admit(vote, output);
      else arrivals.push({ vote, stored: output });
    }
    judgeAll(arrivals);
  }

  function refusalByQuarantine(device: string): string | null {
    if (rule.type !== 'belief') return null;
    const quarantine = trust.quarantineOf(device);
    return quarantine === null ? null : `the device is in quarantine for this app: ${quarantine}`;
  }

  /** Answers a repeated vote from the store: this actor does not know the shards that were accepted before it started. */
  function answerFromStore(vote: PreparedVote, stored: ObjectRef | null): void {
    const { job: id, shard, signature, fence } = vote.message;
    context.pipe(
      services.retrying(() => services.store.votesOf(id, shard)),
      (result) => {
        if (!result.ok) throw result.error;
        const counted = result.value.some((v) => v.refusal === null && v.device === vote.device && v.signature === signature);
        if (counted) vote.from.voteSettled({ fence, outcome: 'accepted' });
        else judgeAll([{ vote, stored }]);
      },
    );
  }

  function admit(vote: PreparedVote, stored: ObjectRef | null): void {
    if (vote.again && !leases.has(fenceText(vote.message.fence))) answerFromStore(vote, stored);
    else judgeAll([{ vote, stored }]);
  }

  return { admit, admitBatch, judgeReady };
}
