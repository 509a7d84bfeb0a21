import type { JobRef } from '#actors/job/job.protocol.ts';
import type { Services } from '#actors/services.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import { comparatorOf, maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import { jobScopeOf } from '#contract/pools/job-scope.ts';
import type { Fence } from '#contract/primitives.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { JobRow } from '#store/rows.ts';

import { AUDIT_SHARE, auditCoin } from './audit-coin.ts';
import { Ballots, type Rows } from './ballots.ts';
import { createOfferHandler } from './offers.ts';
import { OutputRoom } from './output-room.ts';
import { createOutputs, NOTHING_MEASURED, type MeasuredOutputs } from './outputs.ts';
import type { MeasuredVote } from './quorum-scope.ts';
import { QuorumProtocol } from './quorum.protocol.ts';
import type { AcceptanceRule } from './quorum.state.ts';
import { createReviewer } from './reviewer.ts';
import { SettledLeaves } from './settled-leaves.ts';
import { type ClaimRules, ShardClaims } from './shard-claims.ts';
import { type Remedy, StalledShards } from './stalled-shards.ts';
import type { AppTrust, TrustRegistry } from './trust-registry.ts';
import { reasonOf } from './unreachable.ts';
import { refusalBySignature } from './vote-checks.ts';
import { createVoteCounter } from './vote-counter.ts';
import { createVoteIntake, type VoteIntake } from './vote-intake.ts';
import { VoteOrder } from './vote-order.ts';

/** The interval for checking shards that wait for a device, which may have left or joined. */
const RECHECK_MS = 5_000;

export interface QuorumArgs extends Rows {
  readonly services: Services<'votesOf' | 'grantObjects' | 'ownedObjects' | 'objectsWithRows' | 'appendedDigests'>;
  readonly job: JobRow;
  readonly epoch: number;
  readonly owner: JobRef;
  readonly isReplaced?: (fence: Fence) => boolean;
  /** The devices' reputation for the job's module. */
  readonly trust: AppTrust;
  readonly registry: Pick<TrustRegistry, 'refresh'>;
  /** Seeds the draws that select results for an audit. */
  readonly auditSecret: Uint8Array;
  /** The share of results accepted by reputation that a trusted device checks. Default 0.02. */
  readonly auditShare?: number;
  readonly claimRules: ClaimRules;
  /** The first value of `JobInputs.mergeDigest`. */
  readonly mergeDigest: string | undefined;
  /** Checks signatures; only a benchmark of the decisions alone replaces it. */
  readonly signatureRefusal?: typeof refusalBySignature;
}

/**
 * Decides the shards of one job. The VoteIntake checks each vote. The VoteCounter then applies the quorum rule and stores the vote, the
 * decision and the reputation updates in one commit. A crash loses nothing: the job is read from the store again, and agents resend what
 * was not acknowledged.
 */
export const quorumActor = defineActor({
  protocol: QuorumProtocol,
  async start(context, args: QuorumArgs) {
    const { services, job, epoch, trust, owner, isReplaced } = args;
    const maxError = maxErrorOf(job.spec);
    const rule: AcceptanceRule = maxError === null ? { type: 'quorum', votes: quorumOf(job.spec) } : { type: 'belief', maxError };
    const comparator = comparatorOf(job.spec);
    const outputs = createOutputs(services, jobScopeOf(job), comparator, () => context.clock.wall(), job.spec);
    const values = await outputs.valuesOf(args.votes);
    await trust.recall(args.votes);
    const ballots = new Ballots(args, trust, quorumOf(job.spec), comparator && values ? { comparator, values } : null);
    const { open } = ballots;
    const claims = new ShardClaims(args.claimRules, { spec: job.spec, mergeDigest: args.mergeDigest });
    const leaves = new SettledLeaves(job.spec, (index) => claims.of(index).inputDigest);
    const isAudited = auditCoin(args.auditSecret, args.auditShare ?? AUDIT_SHARE);
    const voteOrder = new VoteOrder<MeasuredVote>();
    const stalled = new StalledShards(ballots, trust, rule, context.clock.now());
    const scope = { context, services, job, epoch, owner, rule, trust, ballots, voteOrder, leaves, outputs, isAudited, isReplaced };
    const counter = createVoteCounter(scope, () => intake.judgeReady());
    const intake: VoteIntake = createVoteIntake(scope, counter, claims, args.signatureRefusal);
    context.every(RECHECK_MS, recheck);

    /** Calls `judge` once the input digests that these votes sign are known. After a restart, those of appended shards are read first. */
    function withInputDigests(votes: readonly { readonly shard: number }[], judge: () => void): void {
      const indexes = votes.map(({ shard }) => shard);
      if (!claims.lacks(indexes)) return judge();
      context.pipe(
        services.retrying(() => services.store.appendedDigests(job.id, indexes)),
        (result) => {
          if (!result.ok) throw result.error;
          for (const [index, digest] of result.value) claims.appended.set(index, digest);
          judge();
        },
      );
    }

    function recheck(): void {
      for (const index of claims.appended.keys()) if (!open.has(index) && !voteOrder.isHeld(index)) claims.appended.delete(index);
      if (!stalled.mayNeedHelp()) return;
      context.pipe(Promise.all([args.registry.refresh(), rule.type === 'belief' ? trust.refresh() : null]), (result) => {
        // PostgreSQL may be unavailable. The next check retries.
        if (!result.ok) return services.log.warn({ error: result.error }, 'the devices and their reputation could not be read');
        for (const remedy of stalled.remedies(context.clock.now(), (index) => voteOrder.isHeld(index))) applyRemedy(remedy);
        for (const [index, ballot] of ballots.entries())
          if (open.has(index) && !voteOrder.isHeld(index)) counter.noteDisagreement(index, ballot, false);
      });
    }

    function applyRemedy({ type, shard, ballot, verdict }: Remedy): void {
      if (type === 'accept') counter.accept(shard, ballot, verdict);
      else if (type === 'give up') owner.abort({ index: shard.index, reason: reasonOf(ballot, trust, maxError ?? 0) });
      else counter.reopen(shard, ballot, type === 'ask another' ? null : 'dispute');
    }

    return {
      offer: createOfferHandler(scope, new OutputRoom(owner, services)),
      failed(index) {
        ballots.close(index);
        ballots.forget(index);
        // The shard's subtree of the job's Merkle tree can no longer become complete.
        leaves.takenBack(index);
      },
      inputs(inputs) {
        claims.inputs = inputs;
        if (inputs.spec.open === undefined) open.resize(shardCount(inputs.spec));
      },
      appended({ first, digests }) {
        open.grow(first + digests.length);
        for (const [n, digest] of digests.entries()) claims.appended.set(first + n, digest);
      },
      leased(attempts) {
        for (const attempt of attempts) ballots.leased(attempt);
      },
      vote(vote) {
        if (!outputs.needsMeasuring(vote.message)) return withInputDigests([vote.message], () => intake.admit(vote, null));
        context.pipe(outputs.measured([vote.message]), (result) => {
          if (!result.ok) throw result.error;
          const { sha256 } = vote.message.output;
          const { values: compared, problems, stored } = result.value;
          const prepared = { ...vote, value: compared?.get(sha256) ?? null, problem: problems?.get(vote.message) };
          withInputDigests([vote.message], () => intake.admit(prepared, stored.get(sha256) ?? null));
        });
      },
      votes(votes) {
        const judge = (measured: MeasuredOutputs): void => withInputDigests(votes.message.votes, () => intake.admitBatch(votes, measured));
        if (!votes.message.votes.some(outputs.needsMeasuring)) return judge(NOTHING_MEASURED);
        context.pipe(outputs.measured(votes.message.votes), (result) => {
          if (!result.ok) throw result.error;
          judge(result.value);
        });
      },
      review: createReviewer(scope, args.registry),
      async leaves() {
        await args.registry.refresh();
        return Array.from(leaves.voters).some((device) => trust.isRevoked(device)) ? null : leaves;
      },
    };
  },
});
