import type { JobRef } from '#actors/job/job.protocol.ts';
import type { IncomingVotes, OutputOffer } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import { comparatorOf, maxErrorOf, needsDistinctOwners, quorumOf, shardCount } from '#contract/jobs/job-spec.ts';
import { scopeOfJob } from '#contract/pools/pool-rules.ts';
import { fenceText, MIB, type ObjectRef } from '#contract/primitives.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { JobRow } from '#store/rows.ts';

import { AUDIT_SHARE, auditCoin } from './audit-coin.ts';
import { Ballots, type Rows } from './ballots.ts';
import { OutputRoom } from './output-room.ts';
import { createOutputs, NOTHING_MEASURED, type Measured } from './outputs.ts';
import { QuorumProtocol } from './quorum.protocol.ts';
import type { Rule } from './quorum.state.ts';
import { createReviewer } from './reviewer.ts';
import { SettledLeaves } from './settled-leaves.ts';
import { type ClaimRules, ShardClaims } from './shard-claims.ts';
import { type Remedy, StalledShards } from './stalled-shards.ts';
import type { AppTrust, TrustRegistry } from './trust-registry.ts';
import { reasonOf } from './unreachable.ts';
import {
  type KnownLease,
  openBatch,
  refusalByHash,
  refusalByLease,
  refusalBySignature,
  refusalOfOffer,
  rememberingVerify,
} from './vote-checks.ts';
import { type Arrival, createVoteCounter, type PendingVote, type PreparedVote } from './vote-counter.ts';
import { Turns } from './vote-order.ts';

/** The interval for checking shards that wait for a device, which may have left or joined. */
const RECHECK_MS = 5_000;

export interface QuorumArgs extends Rows {
  readonly services: Services<'votesOf' | 'grantObjects' | 'ownedObjects' | 'objectsWithRows' | 'appendedDigests'>;
  readonly job: JobRow;
  readonly epoch: number;
  readonly owner: JobRef;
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
 * Checks the votes of one job, in this order: the lease, the hash, the signature. The VoteCounter then applies the quorum rule and stores the
 * vote, the decision and the reputation updates in one commit. A crash loses nothing: the job is read from the store again, and agents
 * resend what was not acknowledged.
 */
export const quorumActor = defineActor({
  protocol: QuorumProtocol,
  async start(context, args: QuorumArgs) {
    const { services, job, epoch, trust, owner } = args;
    const signatureRefusal = args.signatureRefusal ?? refusalBySignature;
    const verifyBatch = rememberingVerify();
    const maxError = maxErrorOf(job.spec);
    const rule: Rule = maxError === null ? { type: 'quorum', votes: quorumOf(job.spec) } : { type: 'belief', maxError };
    const comparator = comparatorOf(job.spec);
    const hasFileSets = job.spec.outputs !== undefined;
    const outputs = createOutputs(services, scopeOfJob(job), comparator, () => context.clock.wall(), hasFileSets);
    const values = await outputs.valuesOf(args.votes);
    const ballots = new Ballots(args, trust, quorumOf(job.spec), comparator && values ? { comparator, values } : null);
    const { leases, cast, open } = ballots;
    const claims = new ShardClaims(args.claimRules, { spec: job.spec, mergeDigest: args.mergeDigest });
    const leaves = new SettledLeaves(job.spec, (index) => claims.of(index).inputDigest);
    const isAudited = auditCoin(args.auditSecret, args.auditShare ?? AUDIT_SHARE);
    const turns = new Turns<Arrival>();
    /** Votes whose repetition has counted. The first copy may still arrive, and is no replay. */
    const overtaken = new Set<string>();
    const stalled = new StalledShards(ballots, trust, rule, context.clock.now());
    const scope = { context, services, job, epoch, owner, rule, trust, ballots, turns, leaves, outputs, isAudited };
    const counter = createVoteCounter(scope, judgeReady);
    context.every(RECHECK_MS, recheck);

    function judgeReady(): void {
      for (const ofDevice of Map.groupBy(turns.takeReady(), ({ vote }) => vote.from).values()) judgeAll(ofDevice);
    }

    /** Votes of one device. They share one timestamp, so that the store can keep them in one row. */
    function judgeAll(arrivals: readonly Arrival[]): void {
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
      if (turns.wait(message.shard, { vote, stored })) return null;
      const fence = fenceText(message.fence);
      const lease = leases.get(fence);
      // The vote has counted, and its acknowledgement was lost with a session or a restart of this actor.
      if (lease?.device === vote.device && cast.get(fence) === message.signature && (vote.again || overtaken.delete(fence))) {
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
        refusalByQuarantine(vote.device) ??
        (vote.trusted && rule.type === 'belief' ? null : ballots.refusalByClass(message.shard, lease)) ??
        (needsDistinctOwners(job.spec) ? ballots.refusalByOwner(message.shard, vote.principal) : null) ??
        refusalByHash(message, stored) ??
        (vote.problem ? `the outputs are invalid: ${vote.problem}` : null) ??
        (vote.proven === undefined
          ? signatureRefusal(message, vote.publicKey, claims.of(message.shard), verifyBatch)
          : vote.proven
            ? null
            : 'the signature is not valid for this vote');
      if (reason === null && vote.again) overtaken.add(fence);
      if (reason === null && lease !== undefined) return lease;
      counter.refuse(vote, reason ?? 'no such lease');
      return null;
    }

    function judgeBatch({ message, ...sender }: IncomingVotes, { stored, values: compared, problems }: Measured): void {
      const { job: id, signature, votes } = message;
      const { proven, leaves } = openBatch(message, sender.publicKey, (index) => claims.of(index));
      const arrivals: Arrival[] = [];
      for (const [n, one] of votes.entries()) {
        const single = { type: 'vote', job: id, signature, ...one } as const;
        const value = compared?.get(one.output.sha256) ?? null;
        const vote = { ...sender, message: single, place: { leaves, index: n }, proven, value, problem: problems?.get(one.output.sha256) };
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

    const room = new OutputRoom(owner, services.log);

    function offered(offer: OutputOffer): void {
      const { fence, index, output, device, from } = offer;
      const reason = refusalOfOffer({ index, output, device }, leases.get(fenceText(fence)), job.spec.limits.outputMiB * MIB);
      if (reason !== null) return void from.voteSettled({ fence, outcome: 'refused', reason });
      context.pipe(outputs.leaveToUpload(output), (result) => {
        if (!result.ok) throw result.error;
        const { hasRoom, ...leave } = result.value;
        if (hasRoom || !room.lacking(offer, context.clock.now())) from.upload({ fence, ...leave });
      });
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

    /** Calls `judge` once the claims of these shards are known. After a restart, those of an open job are read as its votes arrive. */
    function withClaims(votes: readonly { readonly shard: number }[], judge: () => void): void {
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
      for (const index of claims.appended.keys()) if (!open.has(index) && !turns.isHeld(index)) claims.appended.delete(index);
      if (!stalled.mayNeedHelp()) return;
      context.pipe(Promise.all([args.registry.refresh(), rule.type === 'belief' ? trust.refresh() : null]), (result) => {
        // PostgreSQL may be unavailable. The next check retries.
        if (!result.ok) return services.log.warn({ error: result.error }, 'the devices and their reputation could not be read');
        for (const remedy of stalled.remedies(context.clock.now(), (index) => turns.isHeld(index))) applyRemedy(remedy);
        for (const [index, ballot] of ballots.entries())
          if (open.has(index) && !turns.isHeld(index)) counter.noteDisagreement(index, ballot, false);
      });
    }

    function applyRemedy({ type, shard, ballot, verdict }: Remedy): void {
      if (type === 'accept') counter.accept(shard, ballot, verdict);
      else if (type === 'give up') owner.abort({ index: shard.index, reason: reasonOf(ballot, trust, maxError ?? 0) });
      else counter.reopen(shard, ballot, type === 'ask another' ? null : 'dispute');
    }

    return {
      offer: offered,
      failed(index) {
        ballots.close(index);
        ballots.forget(index);
        // Its window can no longer become complete.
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
        if (vote.message.bytes !== undefined && !hasFileSets) return withClaims([vote.message], () => admit(vote, null));
        context.pipe(outputs.measured([vote.message]), (result) => {
          if (!result.ok) throw result.error;
          const { sha256 } = vote.message.output;
          const { values: compared, problems, stored } = result.value;
          const prepared = { ...vote, value: compared?.get(sha256) ?? null, problem: problems?.get(sha256) };
          withClaims([vote.message], () => admit(prepared, stored.get(sha256) ?? null));
        });
      },
      votes(votes) {
        const judge = (measured: Measured): void => withClaims(votes.message.votes, () => judgeBatch(votes, measured));
        if (!hasFileSets && votes.message.votes.every(({ bytes }) => bytes !== undefined)) return judge(NOTHING_MEASURED);
        context.pipe(outputs.measured(votes.message.votes), (result) => {
          if (!result.ok) throw result.error;
          judge(result.value);
        });
      },
      review: createReviewer({
        services,
        job,
        epoch,
        rule,
        trust,
        ballots,
        leaves,
        outputs,
        registry: args.registry,
        now: () => context.clock.wall(),
      }),
      async leaves() {
        await args.registry.refresh();
        return Array.from(leaves.voters).some((device) => trust.isRevoked(device)) ? null : leaves;
      },
    };
  },
});
