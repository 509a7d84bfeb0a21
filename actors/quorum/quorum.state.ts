import type { ComparedVote } from '#contract/jobs/comparator.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import { mostBelieved, type WeightedVote } from './belief.ts';

/**
 * The quorum rule: when a shard's result is accepted.
 *
 *   open ──vote──▶ open               no decision: more votes are expected
 *   open ──vote──▶ open + another     one more attempt, on a device of a principal that has not voted
 *   open ──vote──▶ open + core        one more attempt, on a trusted device: no other device is left, or nine could not agree
 *   open ──vote──▶ accepted           enough equal votes, enough belief, or a trusted device's vote
 *   open ──vote──▶ unreachable        more votes are needed, and no device can give them
 *   accepted ──▶ open                 it was drawn for an audit, or its voters lost reputation before the job was sealed
 *   open ──time──▶ accepted, open     the trusted device has left: the existing votes suffice, or other devices are asked
 *
 * A device counts once per shard, and not at all in quarantine. Ties go to the lowest digest, so every coordinator decides alike. The votes,
 * the accepted output and the devices' reputation are stored; `planned` is computed again when the job is activated.
 */
export interface BallotVote {
  readonly device: string;
  readonly principal: string;
  /** The vote is from a trusted device. */
  readonly core: boolean;
  /** Equal results have equal groups: the digest, or that of the first result which the comparator finds equal. */
  group: string;
  readonly output: ObjectRef;
  /** The machine's class, for a job that compares only votes of one class. */
  readonly machineClass?: string;
  /** Where a program ran. Line endings, paths and rounding differ between platforms, so such votes never count against each other. */
  readonly platform?: string | undefined;
  /** The output as the comparator reads it. Absent for a job without a comparator. */
  readonly compared?: ComparedVote;
}

export interface ShardBallot {
  readonly votes: BallotVote[];
  /** The number of received and expected votes: counted votes, leased attempts, and attempts still to be leased. */
  planned: number;
  /** The reputation updates from these votes are stored, and must not be applied twice. */
  learned: boolean;
}

export type AcceptanceRule = { readonly type: 'quorum'; readonly votes: number } | { readonly type: 'belief'; readonly maxError: number };

export type Voters = readonly { readonly device: string; readonly principal: string }[];

/** What a decision needs to know of the devices. */
export interface DeviceKnowledge {
  /** The probability that the device is right. Null if its votes do not count. */
  credibility(device: string): number | null;
  /** Whether a device of another principal may still vote, optionally within one machine class. */
  hasPrincipalBesides(principals: ReadonlySet<string>, machineClass?: string): boolean;
  /** Whether any other device may still vote. */
  hasDeviceBesides(voters: Voters): boolean;
  /** Whether another trusted device exists, optionally within one machine class. */
  hasTrustedBesides(devices: ReadonlySet<string>, machineClass?: string): boolean;
  /** As `hasTrustedBesides`, for devices that are known to be connected. */
  hasPresentTrustedBesides(devices: ReadonlySet<string>, machineClass?: string): boolean;
}

export type Decision = 'none' | 'another' | 'core' | 'accept' | 'unreachable';

export interface BallotVerdict {
  readonly decision: Decision;
  /** The result with the most votes or the highest belief. Null while no vote counts. */
  readonly leading: Leading | null;
  /** The rule by which that result leads; `core` means a trusted device. */
  readonly by: 'quorum' | 'belief' | 'core';
}

export interface Leading {
  readonly group: string;
  /** The output of the group's first vote. */
  readonly output: ObjectRef;
  /** Null when votes were only counted. */
  readonly belief: number | null;
  readonly votes: number;
}

/** After this many executions of a shard, only a trusted device can decide it. */
export const MAX_EXECUTIONS = 9;

/** Decides a shard from its current votes. Does not change the ballot. */
export function judge(ballot: ShardBallot, rule: AcceptanceRule, fleet: DeviceKnowledge): BallotVerdict {
  const byTrusted = judgeByTrusted(ballot, rule, fleet);
  if (byTrusted !== null) return byTrusted;
  return rule.type === 'quorum' ? judgeByCount(ballot, rule.votes) : judgeByBelief(ballot, rule.maxError, fleet);
}

/** A trusted device decides alone: always under the reputation rule, and under a fixed quorum when no other device can vote. */
function judgeByTrusted(ballot: ShardBallot, rule: AcceptanceRule, fleet: DeviceKnowledge): BallotVerdict | null {
  const core = ballot.votes.filter((vote) => vote.core);
  const [first] = core;
  if (first === undefined) return null;
  if (rule.type === 'quorum') {
    const count = leadingByCount(ballot.votes)?.votes ?? 0;
    if (count >= rule.votes || fleet.hasDeviceBesides(ballot.votes)) return null;
    return core.every((v) => v.group === first.group) ? accepted(ballot.votes, first.group, null, 'core') : null;
  }
  const best = leadingByCount(core);
  if (best !== null && best.votes * 2 > core.length) return accepted(ballot.votes, best.group, 1, 'core');
  const leading = best === null ? null : leadingOf(core, best.group, null);
  return { decision: fleet.hasTrustedBesides(devicesOf(ballot)) ? 'core' : 'unreachable', leading, by: 'core' };
}

function judgeByCount(ballot: ShardBallot, votes: number): BallotVerdict {
  const best = leadingByCount(ballot.votes);
  const count = best?.votes ?? 0;
  if (best !== null && count >= votes) return accepted(ballot.votes, best.group, null, 'quorum');
  const needed = ballot.votes.length + (votes - count);
  const leading = best === null ? null : leadingOf(ballot.votes, best.group, null);
  return { decision: needed <= ballot.planned ? 'none' : 'another', leading, by: 'quorum' };
}

function judgeByBelief(ballot: ShardBallot, maxError: number, fleet: DeviceKnowledge): BallotVerdict {
  const whole = weigh(ballot, maxError, fleet);
  if (whole.decision === 'accept' || ballot.votes.every(({ platform }) => platform === ballot.votes[0]?.platform)) return whole;
  for (const platform of [...new Set(ballot.votes.flatMap((vote) => vote.platform ?? []))].sort()) {
    const part = weigh({ ...ballot, votes: ballot.votes.filter((vote) => vote.platform === platform) }, maxError, fleet);
    if (part.decision === 'accept') return part;
  }
  return whole;
}

function weigh(ballot: ShardBallot, maxError: number, fleet: DeviceKnowledge): BallotVerdict {
  const opinions: WeightedVote[] = [];
  const live: BallotVote[] = [];
  for (const vote of ballot.votes) {
    const p = fleet.credibility(vote.device);
    if (p === null) continue;
    opinions.push({ group: vote.group, principal: vote.principal, p });
    live.push(vote);
  }
  const best = mostBelieved(opinions);
  if (best !== null && best.belief >= 1 - maxError) return accepted(live, best.group, best.belief, 'belief');
  const leading = best === null ? null : leadingOf(live, best.group, best.belief);
  return { decision: nextVoteNeeded(ballot, fleet), leading, by: 'belief' };
}

function nextVoteNeeded(ballot: ShardBallot, fleet: DeviceKnowledge): Decision {
  if (ballot.planned > ballot.votes.length) return 'none';
  const principals = new Set(ballot.votes.map((vote) => vote.principal));
  if (ballot.votes.length < MAX_EXECUTIONS && fleet.hasPrincipalBesides(principals, classOf(ballot))) return 'another';
  // A trusted device decides alone, so its class does not matter.
  return fleet.hasTrustedBesides(devicesOf(ballot)) ? 'core' : 'unreachable';
}

/** The machine class that further votes on this shard must have, or undefined for any. A trusted device's vote does not fix the class. */
export function classOf({ votes }: Pick<ShardBallot, 'votes'>): string | undefined {
  return (votes.find((vote) => !vote.core) ?? votes[0])?.machineClass;
}

function devicesOf({ votes }: ShardBallot): ReadonlySet<string> {
  return new Set(votes.map((vote) => vote.device));
}

function accepted(votes: readonly BallotVote[], group: string, belief: number | null, by: BallotVerdict['by']): BallotVerdict {
  return { decision: 'accept', leading: leadingOf(votes, group, belief), by };
}

function leadingOf(votes: readonly BallotVote[], group: string, belief: number | null): Leading | null {
  let output: ObjectRef | null = null;
  let count = 0;
  for (const vote of votes) {
    if (vote.group !== group) continue;
    count += 1;
    // A comparator may group different outputs. The result is the one whose hash names the group, or else the one with the lowest hash.
    if (output === null || vote.output.sha256 === group || (output.sha256 !== group && vote.output.sha256 < output.sha256))
      output = vote.output;
  }
  return output === null ? null : { group, output, belief, votes: count };
}

/** The group with most votes, lowest first among equals. */
export function leadingByCount(votes: readonly Pick<BallotVote, 'group'>[]): { group: string; votes: number } | null {
  let best: { group: string; votes: number } | null = null;
  const tally = new Map<string, number>();
  for (const { group } of votes) tally.set(group, (tally.get(group) ?? 0) + 1);
  for (const [group, count] of tally) {
    if (best === null || count > best.votes || (count === best.votes && group < best.group)) best = { group, votes: count };
  }
  return best;
}
