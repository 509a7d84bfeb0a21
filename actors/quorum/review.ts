import type { ShardRow, VoteRow } from '#store/rows.ts';

import type { Confirmation } from './quorum.protocol.ts';
import { judge, type Decision, type DeviceKnowledge, type AcceptanceRule, type ShardBallot } from './quorum.state.ts';

/** The result of judging a provisional shard again. */
export interface ShardReview {
  readonly shard: ShardRow;
  readonly ballot: ShardBallot;
  /** `accept` if the result is still confirmed, and otherwise who has to vote on it. */
  readonly decision: Exclude<Decision, 'none'>;
  readonly belief: number | null;
  readonly by: 'quorum' | 'belief' | 'core';
}

/**
 * Judges provisional shards again with their voters' current reputation. Only the votes count, not the earlier decision. With `escalates`,
 * unconfirmed shards go to a trusted device at once.
 */
export function review(
  shards: readonly ShardRow[],
  ballotOf: (index: number) => ShardBallot,
  { rule, fleet, escalates }: { rule: AcceptanceRule; fleet: DeviceKnowledge; escalates: boolean },
): ShardReview[] {
  return shards.flatMap((shard): ShardReview[] => {
    if (shard.state !== 'provisional') return [];
    const ballot = ballotOf(shard.index);
    const { decision, leading, by } = judge(ballot, rule, fleet);
    const belief = leading?.belief ?? null;
    if (decision === 'accept' && leading?.output.sha256 === shard.output?.sha256) return [{ shard, ballot, decision, belief, by }];
    const devices = new Set(ballot.votes.map((vote) => vote.device));
    // Another result leads now, or none is credible enough. One more vote is needed, from a trusted device in the last review.
    const needsCore = escalates && fleet.hasPresentTrustedBesides(devices);
    const next = needsCore ? 'core' : decision === 'accept' || decision === 'none' ? 'another' : decision;
    return [{ shard, ballot, decision: next, belief, by }];
  });
}

/** Groups the counted votes by shard. */
export function votesByShard(votes: readonly VoteRow[]): ReadonlyMap<number, VoteRow[]> {
  const counted = votes.filter(({ refusal }) => refusal === null);
  return Map.groupBy(counted, ({ index }) => index);
}

/** Whether the votes' outputs differ in their bytes. Only then is the comparator needed. */
export function isContested([first, ...others]: readonly VoteRow[]): boolean {
  return others.some((vote) => vote.output.sha256 !== first?.output.sha256);
}

/**
 * How shards were decided under a fixed quorum: by enough equal votes, or else by a trusted device alone. `groupsOf` gives each vote's
 * result.
 */
export function countedVotes(
  shards: readonly ShardRow[],
  groupsOf: (index: number) => readonly string[],
  quorum: number,
): ReadonlyMap<number, Confirmation> {
  return new Map(
    shards.map(({ index, output }) => {
      const agreeing = groupsOf(index).filter((group) => group === output?.sha256).length;
      return [index, { by: agreeing >= quorum ? 'quorum' : 'core', belief: null }];
    }),
  );
}
