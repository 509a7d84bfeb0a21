import type { JobRef } from '#actors/job/job.protocol.ts';
import type { IncomingVote, IncomingVotes, OutputOffer } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { Comparable } from '#contract/jobs/comparator.ts';
import { comparatorOf, maxErrorOf, needsDistinctOwners, quorumOf, type JobSpec } from '#contract/jobs/job-spec.ts';
import { fenceText, MIB, type Fence, type ObjectRef } from '#contract/primitives.ts';
import type { BatchPlace } from '#contract/receipts/vote-batch.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { Change, Lesson, Outcome } from '#store/changes.ts';
import type { JobRow, VoteRow } from '#store/rows.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import { AUDIT_SHARE, auditCoin } from './audit-coin.ts';
import { Ballots, type Rows } from './ballots.ts';
import { watchDisagreement } from './disagreement.ts';
import { lessonsOf } from './lessons.ts';
import type { OpenShard } from './open-shards.ts';
import { createOutputs, NOTHING_MEASURED, type Measured } from './outputs.ts';
import { QuorumProtocol } from './quorum.protocol.ts';
import { classOf, judge, type Rule, type ShardBallot, type Verdict } from './quorum.state.ts';
import { RefusalQuota } from './refusal-quota.ts';
import { createReviewer } from './reviewer.ts';
import { watchSameOwner } from './same-owner.ts';
import { SettledLeaves } from './settled-leaves.ts';
import { type Remedy, StalledShards } from './stalled-shards.ts';
import type { AppTrust, TrustBook } from './trust-book.ts';
import { Turns } from './turns.ts';
import { reasonOf } from './unreachable.ts';
import {
  openBatch,
  refusalByHash,
  refusalByLease,
  refusalBySignature,
  refusalOfOffer,
  rememberingVerify,
  type Claim,
  type KnownLease,
} from './vote-checks.ts';

/** How often shards are looked at again that wait for a device which may have gone, or which may have come. */
const RECHECK_MS = 5_000;

/** A vote whose output was read, if a comparator has to. */
interface Weighed extends IncomingVote {
  readonly value?: Comparable | null;
  /** Why its output is not a valid set of declared files. */
  readonly problem?: string | null | undefined;
  /** Of one that came in a whole batch: where it stands there, and whether the signature of all is good. Others bring their own path. */
  readonly place?: BatchPlace;
  readonly proven?: boolean;
  /** The credit of its device was read since it came. */
  readonly isCredited?: true;
}

/** A vote, and its output as the store measured it when it did not come along. */
interface Arrival {
  readonly vote: Weighed;
  readonly stored: ObjectRef | null;
}

interface News {
  readonly counted: { index: number; fence: Fence }[];
  readonly provisional: { index: number; output: ObjectRef }[];
}

export interface QuorumArgs extends Rows {
  readonly services: Services;
  readonly job: JobRow;
  readonly epoch: number;
  readonly owner: JobRef;
  /** Credit of devices with the job's app, and where it comes from. */
  readonly trust: AppTrust;
  readonly book: Pick<TrustBook, 'refresh'>;
  /** Makes the coins that decide what is audited. */
  readonly auditSecret: Uint8Array;
  /** Share of believed results that a trusted device checks; default 0.02. */
  readonly auditShare?: number;
  /** What a vote on this shard signs as its input. */
  readonly inputDigest: (index: number) => string | undefined;
  /** Module that this shard runs. */
  readonly moduleOf: (spec: JobSpec, index: number) => string;
  /** Checks signatures; only a benchmark of the decisions alone replaces it. */
  readonly signatureRefusal?: typeof refusalBySignature;
}

/**
 * Takes the votes of one job. Order of checks: the lease, the hash, the signature; then the pure rule decides; then the
 * ledger makes vote, decision and what was learned of the voters durable in one commit. Only after that is anybody told. A
 * crash forgets nothing: the job is read again from the store and agents send again what was not acknowledged.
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
    const outputs = createOutputs(services, job.tenant, comparator, () => context.clock.wall(), hasFileSets);
    const values = await outputs.valuesOf(args.votes);
    const ballots = new Ballots(args, trust, quorumOf(job.spec), comparator && values ? { comparator, values } : null);
    const { leases, cast, open } = ballots;
    const leaves = new SettledLeaves(job.spec, (index) => claimOf(index).inputDigest);
    const isAudited = auditCoin(args.auditSecret, args.auditShare ?? AUDIT_SHARE);
    const turns = new Turns<Arrival>();
    const stalled = new StalledShards(ballots, trust, rule, context.clock.now());
    /** Leases whose attempt a refusal has ended. */
    const ended = new Set<string>();
    const refusals = new RefusalQuota();
    const noteDisagreement = watchDisagreement({ spec: job.spec, rule, fleet: trust, owner });
    const noteSameOwner = watchSameOwner(rule, owner);
    /** What the owner has not heard yet. */
    let news: News = { counted: [], provisional: [] };
    context.every(RECHECK_MS, recheck);

    function rowOf(vote: Weighed, shardId: number, { refusal, at }: Pick<VoteRow, 'refusal' | 'at'>): VoteRow {
      const { message } = vote;
      const batch = vote.place ?? message.batch;
      return {
        fence: message.fence,
        job: job.id,
        shardId,
        index: message.shard,
        device: vote.device,
        output: message.output,
        bytes: refusal === null ? (message.bytes ?? null) : null,
        signature: message.signature,
        ...(batch === undefined ? {} : { batch }),
        refusal,
        at,
        ...ballots.machineOf(message.fence),
      };
    }

    function submit(change: Change, settled: (outcome: Outcome) => void): void {
      submitAll([change], ([outcome]) => {
        if (outcome !== undefined) settled(outcome);
      });
    }

    function submitAll(changes: readonly Change[], settled: (outcomes: readonly Outcome[]) => void): void {
      context.pipe(services.ledger.submitOwed(changes), (result) => {
        if (result.ok) {
          for (const { standings, forgotten } of result.value) {
            // What this actor knows came from a database that has lost it: a new life reads what there is.
            if (forgotten) throw new Error(`the database has lost votes of job ${job.id}`);
            if (standings !== undefined) trust.keep(standings);
          }
          settled(result.value);
          judgeReady();
          return tellOwner();
        }
        // Another coordinator owns the job now: nothing that this actor knows is true any more.
        if (isHandedOver(result.error)) return context.stop();
        throw result.error;
      });
    }

    /** What the commit in hand has decided, in one message. */
    function tellOwner(): void {
      if (news.counted.length + news.provisional.length === 0) return;
      owner.decided(news);
      news = { counted: [], provisional: [] };
    }

    function refuse(vote: Weighed, reason: string): void {
      const fence = fenceText(vote.message.fence);
      const lease = leases.get(fence);
      const shardId = lease?.shardId ?? 0;
      // The first refusal of its own lease ends the attempt, so it is always written.
      const endsAttempt = lease?.device === vote.device && !cast.has(fence) && !ended.has(fence);
      if (endsAttempt) ended.add(fence);
      else if (!refusals.take(vote.device)) return void vote.from.voteSettled({ fence: vote.message.fence, outcome: 'refused', reason });
      services.log.warn({ job: job.id, shard: vote.message.shard, device: vote.device, reason }, 'vote refused');
      const row = rowOf(vote, shardId, { refusal: reason, at: context.clock.wall() });
      // By the lease: a vote may name any shard.
      const isLate = lease !== undefined && !open.has(lease.index);
      submit({ type: 'refuse', partition: job.partition, epoch, vote: row, isLate }, (outcome) => {
        vote.from.voteSettled({ fence: vote.message.fence, outcome: 'refused', reason });
        // A refusal ends the sender's own attempt, so the shard may want another one.
        if (outcome.applied) owner.reopened({ index: vote.message.shard });
      });
    }

    function judgeReady(): void {
      for (const ofDevice of Map.groupBy(turns.takeReady(), ({ vote }) => vote.from).values()) judgeAll(ofDevice);
    }

    /** Votes of one device. They have one time, for then the store can keep them together. */
    function judgeAll(arrivals: readonly Arrival[]): void {
      const at = context.clock.wall();
      const counts: Counting[] = [];
      for (const { vote, stored } of arrivals) {
        const lease = judged(vote, stored);
        if (lease !== null) counts.push(counting(vote, lease, at));
      }
      countAll(counts);
    }

    function lessonsFor(vote: Weighed, ballot: ShardBallot, verdict: Verdict): readonly Lesson[] {
      const learned = lessonsOf(ballot, verdict, trust);
      return vote.trusted ? learned : [{ device: vote.device, kind: 'voted' }, ...learned];
    }

    /** What a vote decides, to be made durable; what follows from it once it is. */
    interface Counting {
      readonly vote: Weighed;
      readonly change: Change;
      /** Answers whether the vote counts. */
      readonly settled: (outcome: Outcome) => boolean;
    }

    /** Votes of one device that came together: one answer of the ledger, and one to the device. */
    function countAll(counted: readonly Counting[]): void {
      const [first] = counted;
      if (first === undefined) return;
      submitAll(
        counted.map(({ change }) => change),
        (outcomes) => {
          const accepted: Fence[] = [];
          for (const [n, { vote, settled }] of counted.entries()) {
            const outcome = outcomes[n];
            if (outcome !== undefined && settled(outcome)) accepted.push(vote.message.fence);
          }
          if (accepted.length > 0) first.vote.from.votesAccepted(accepted);
        },
      );
    }

    function counting(vote: Weighed, lease: KnownLease, at: number): Counting {
      const { message, device } = vote;
      const index = message.shard;
      trust.meet(device, vote.principal, vote.trusted, vote.hasProcessTree);
      const ballot = ballots.of(index);
      const row = rowOf(vote, lease.shardId, { refusal: null, at });
      ballots.add(ballot, row, outputs.valueOf(vote));
      const verdict = judge(ballot, rule, trust);
      // While a trusted device is asked, nobody else can decide.
      const isAsked = open.get(index)?.coreOnly === true && verdict.by !== 'core';
      const decision = isAsked || verdict.decision === 'unreachable' ? 'none' : verdict.decision;
      const shard = decision === 'accept' ? ballots.close(index) : open.get(index);
      const restsOn = ballot.votes.length - 1;
      const change = { type: 'vote', partition: job.partition, epoch, vote: row, decision, restsOn } as const;
      const accepted = decision === 'accept' && verdict.leading !== null ? { accepted: verdict.leading.output } : {};
      const lessons = rule.type === 'belief' ? { lessons: { app: trust.app, learned: lessonsFor(vote, ballot, verdict) } } : {};
      cast.set(fenceText(message.fence), message.signature);
      turns.hold(index);

      function settled(outcome: Outcome): boolean {
        if (!outcome.applied) {
          // The attempt had ended before its vote came: take the vote back out and say so.
          ballots.drop(ballot, device);
          cast.delete(fenceText(message.fence));
          if (shard !== undefined) open.open(shard);
          refuse(vote, 'the attempt had ended before its vote came');
          turns.release(index);
          return false;
        }
        leaves.voted(row, vote.publicKey);
        noteDisagreement(index, ballot, decision === 'accept');
        news.counted.push({ index, fence: message.fence });
        if (decision === 'another' || decision === 'core') {
          ballot.planned += 1;
          if (decision === 'core' && shard !== undefined) open.open({ ...shard, coreOnly: true });
          owner.reopened({ index });
        }
        if (decision === 'accept') settle(index, ballot, verdict, shard);
        else turns.release(index);
        return true;
      }
      return { vote, change: { ...change, ...accepted, ...lessons }, settled };
    }

    /** A durable decision; a coin that nobody could foresee may call for a check before it is told. */
    function settle(index: number, ballot: ShardBallot, verdict: Verdict, shard: OpenShard | undefined): void {
      if (ballot.votes.length > 1) ballot.learned = true;
      const draws = verdict.by === 'belief' && shard !== undefined && isAudited(job.id, index);
      if (draws && trust.hasCoreHere(new Set(ballot.votes.map((vote) => vote.device)), classOf(ballot))) {
        return takeBack(shard, ballot, 'audit', (taken) => {
          if (!taken) tellProvisional(index, verdict);
          turns.release(index);
        });
      }
      tellProvisional(index, verdict);
      turns.release(index);
    }

    function tellProvisional(index: number, verdict: Verdict): void {
      noteSameOwner(ballots.of(index), verdict);
      leaves.settled(index, verdict, ballots.of(index).votes.length);
      ballots.forget(index);
      if (verdict.leading !== null) news.provisional.push({ index, output: verdict.leading.output });
    }

    /** Opens an accepted shard again, or sends an open one to a trusted device. */
    function takeBack(shard: OpenShard, ballot: ShardBallot, core: 'audit' | 'dispute' | null, done: (taken: boolean) => void): void {
      const at = context.clock.wall();
      const { partition, id } = job;
      submit({ type: 'reopen', partition, epoch, job: id, shardId: shard.id, core, at }, ({ applied }) => {
        if (applied) {
          ballot.planned = ballot.votes.length + 1;
          ballots.reopen({ ...shard, coreOnly: core !== null }, ballot);
          owner.reopened({ index: shard.index });
        }
        done(applied);
      });
    }

    /** The votes that are on record are enough now, though no other one came. */
    function acceptAsIs({ id: shardId, index }: OpenShard, ballot: ShardBallot, verdict: Verdict): void {
      const { leading } = verdict;
      if (leading === null) return;
      const change = { type: 'accept', partition: job.partition, epoch, job: job.id, shardId } as const;
      turns.hold(index);
      submit({ ...change, output: leading.output, restsOn: ballot.votes.length }, ({ applied }) => {
        if (applied) {
          ballots.close(index);
          tellProvisional(index, verdict);
        }
        turns.release(index);
      });
    }

    /** The lease under which the vote counts; null: it waits, or was answered. */
    function judged(vote: Weighed, stored: ObjectRef | null): KnownLease | null {
      const { message } = vote;
      if (turns.wait(message.shard, { vote, stored })) return null;
      const fence = fenceText(message.fence);
      const lease = leases.get(fence);
      // It counted, and the answer was lost with a session or a life of this actor: the same vote gets the same answer.
      if (vote.again && lease?.device === vote.device && cast.get(fence) === message.signature) {
        vote.from.voteSettled({ fence: message.fence, outcome: 'accepted' });
        return null;
      }
      // No shards are leased to a device in quarantine: people may have pardoned it.
      if (vote.isCredited !== true && refusalByCredit(vote.device) !== null) {
        context.pipe(trust.refresh(), () => judgeAll([{ vote: { ...vote, isCredited: true }, stored }]));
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
        refusalByCredit(vote.device) ??
        (vote.trusted && rule.type === 'belief' ? null : ballots.refusalByClass(message.shard, lease)) ??
        (needsDistinctOwners(job.spec) ? ballots.refusalByOwner(message.shard, vote.principal) : null) ??
        refusalByHash(message, stored) ??
        (vote.problem ? `the outputs are invalid: ${vote.problem}` : null) ??
        (vote.proven === undefined
          ? signatureRefusal(message, vote.publicKey, claimOf(message.shard), verifyBatch)
          : vote.proven
            ? null
            : 'the signature is not valid for this vote');
      if (reason === null && lease !== undefined) return lease;
      refuse(vote, reason ?? 'no such lease');
      return null;
    }

    function claimOf(index: number): Claim {
      return { module: args.moduleOf(job.spec, index), inputDigest: args.inputDigest(index) ?? '' };
    }

    function judgeBatch({ message, ...sender }: IncomingVotes, { stored, values: said, problems }: Measured): void {
      const { job: id, signature, votes } = message;
      const { proven, leaves } = openBatch(message, sender.publicKey, claimOf);
      const arrivals: Arrival[] = [];
      for (const [n, one] of votes.entries()) {
        const single = { type: 'vote', job: id, signature, ...one } as const;
        const value = said?.get(one.output.sha256) ?? null;
        const vote = { ...sender, message: single, place: { leaves, index: n }, proven, value, problem: problems?.get(one.output.sha256) };
        const output = stored.get(one.output.sha256) ?? null;
        if (vote.again) admit(vote, output);
        else arrivals.push({ vote, stored: output });
      }
      judgeAll(arrivals);
    }

    function refusalByCredit(device: string): string | null {
      if (rule.type !== 'belief') return null;
      const quarantine = trust.quarantineOf(device);
      return quarantine === null ? null : `the device is in quarantine for this app: ${quarantine}`;
    }

    function offered({ fence, index, output, device, from }: OutputOffer): void {
      const reason = refusalOfOffer({ index, output, device }, leases.get(fenceText(fence)), job.spec.limits.outputMiB * MIB);
      if (reason !== null) return void from.voteSettled({ fence, outcome: 'refused', reason });
      context.pipe(outputs.leaveToUpload(output), (result) => {
        if (!result.ok) throw result.error;
        from.upload({ fence, ...result.value });
      });
    }

    /** Of shards that were settled before this actor's life nothing is known here, and a vote on one may come once more. */
    function recall(vote: Weighed, stored: ObjectRef | null): void {
      const { job: id, shard, signature, fence } = vote.message;
      context.pipe(
        services.patiently(() => services.store.votesOf(id, shard)),
        (result) => {
          if (!result.ok) throw result.error;
          const counted = result.value.some((v) => v.refusal === null && v.device === vote.device && v.signature === signature);
          if (counted) vote.from.voteSettled({ fence, outcome: 'accepted' });
          else judgeAll([{ vote, stored }]);
        },
      );
    }

    function admit(vote: Weighed, stored: ObjectRef | null): void {
      if (vote.again && !leases.has(fenceText(vote.message.fence))) recall(vote, stored);
      else judgeAll([{ vote, stored }]);
    }

    function recheck(): void {
      if (!stalled.mayNeedHelp()) return;
      context.pipe(Promise.all([args.book.refresh(), rule.type === 'belief' ? trust.refresh() : null]), (result) => {
        // PostgreSQL may be away; the next look comes soon.
        if (!result.ok) return services.log.warn({ error: result.error }, 'devices and their credit not read');
        for (const remedy of stalled.remedies(context.clock.now(), (index) => turns.isHeld(index))) help(remedy);
        for (const [index, ballot] of ballots.entries())
          if (open.has(index) && !turns.isHeld(index)) noteDisagreement(index, ballot, false);
      });
    }

    function help({ type, shard, ballot, verdict }: Remedy): void {
      const calm = (): void => {};
      if (type === 'accept') acceptAsIs(shard, ballot, verdict);
      else if (type === 'give up') owner.abort({ index: shard.index, reason: reasonOf(ballot, trust, maxError ?? 0) });
      else takeBack(shard, ballot, type === 'ask another' ? null : 'dispute', calm);
    }

    return {
      offer: offered,
      failed(index) {
        ballots.close(index);
        ballots.forget(index);
      },
      leased(attempts) {
        for (const attempt of attempts) ballots.leased(attempt);
      },
      vote(vote) {
        if (vote.message.bytes !== undefined && !hasFileSets) return admit(vote, null);
        context.pipe(outputs.measured([vote.message]), (result) => {
          if (!result.ok) throw result.error;
          const { sha256 } = vote.message.output;
          const { values: said, problems, stored } = result.value;
          admit({ ...vote, value: said?.get(sha256) ?? null, problem: problems?.get(sha256) }, stored.get(sha256) ?? null);
        });
      },
      votes(votes) {
        if (!hasFileSets && votes.message.votes.every(({ bytes }) => bytes !== undefined)) return judgeBatch(votes, NOTHING_MEASURED);
        context.pipe(outputs.measured(votes.message.votes), (result) => {
          if (!result.ok) throw result.error;
          judgeBatch(votes, result.value);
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
        book: args.book,
        now: () => context.clock.wall(),
      }),
      async leaves() {
        await args.book.refresh();
        return Array.from(leaves.voters).some((device) => trust.isRevoked(device)) ? null : leaves;
      },
    };
  },
});
