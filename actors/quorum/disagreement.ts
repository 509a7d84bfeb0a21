import type { JobRef } from '#actors/job/job.protocol.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';

import type { OpenShards } from './open-shards.ts';
import type { AcceptanceRule, ShardBallot } from './quorum.state.ts';
import type { AppTrust } from './trust-registry.ts';

/** This many different results suggest a non-deterministic program rather than faulty devices. */
const SUSPICIOUS_RESULTS = 3;
/** A `run` job fails at this many different results, instead of trying every device of the grid. */
const MAX_DIFFERING_RESULTS = 5;
/** A shard also fails when no connected device could decide for this long, which allows for the restart of an agent. */
const ABSENCE_MS = 60_000;

/** The size of the largest set of comparable votes in which no two agree; 0 if some do. */
function differingResults({ votes }: Pick<ShardBallot, 'votes'>): number {
  if (votes.length < 2 || new Set(votes.map(({ group }) => group)).size < votes.length) return 0;
  const byPlatform = Map.groupBy(votes, ({ platform }) => platform);
  const count = Math.max(...Array.from(byPlatform.values(), ({ length }) => length));
  return count < 2 ? 0 : count;
}

/** The most different results among comparable votes, of which some may agree. */
function distinctResults({ votes }: Pick<ShardBallot, 'votes'>): number {
  if (votes.length < 2) return votes.length;
  const byPlatform = Map.groupBy(votes, ({ platform }) => platform);
  return Math.max(...Array.from(byPlatform.values(), (alike) => new Set(alike.map(({ group }) => group)).size));
}

function explanation(devices: number, results: number): string {
  return (
    `its results differ between machines: ${devices} devices gave ${results} different results. The program is probably not deterministic ` +
    '(random numbers, clocks, threads). Make it deterministic, run it unverified with `quorum: 1` (--quorum 1), or set `trust.comparator`'
  );
}

/** The platforms of the votes, unless all votes agree. */
function differingPlatforms({ votes }: Pick<ShardBallot, 'votes'>): string[] {
  if (votes.every(({ group }) => group === votes[0]?.group)) return [];
  return [...new Set(votes.flatMap(({ platform }) => platform ?? []))].sort();
}

function platformExplanation(platforms: readonly string[]): string {
  return (
    `its results differ between ${platforms.join(' and ')}, as line endings, paths and rounding do, and no platform has enough devices for ` +
    'the quorum. No device is blamed. Add a device, write the same bytes everywhere, or run it unverified with `quorum: 1` (--quorum 1)'
  );
}

export interface DisagreementScope {
  readonly spec: JobSpec;
  readonly rule: AcceptanceRule;
  readonly fleet: Pick<AppTrust, 'hasDeviceBesides' | 'hasPresentDeviceBesides'>;
  readonly owner: Pick<JobRef, 'warn' | 'abort'>;
  readonly open: Pick<OpenShards, 'every'>;
  /** Monotonic, ms. */
  readonly now: () => number;
}

/**
 * Returns a function that checks a shard's votes and reports replicas that keep disagreeing: once as a warning, and for a `run` job as its
 * failure when no connected device can help. Other jobs wait for further devices.
 */
export function watchDisagreement({
  spec,
  rule,
  fleet,
  owner,
  open,
  now,
}: DisagreementScope): (index: number, ballot: ShardBallot, isAccepted: boolean) => void {
  let hasWarned = false;
  const stuckSince = new Map<number, number>();

  /** While other shards can finish, the wait costs nothing. */
  function hasWaitedInVain(index: number, { votes }: ShardBallot): boolean {
    const since = stuckSince.get(index) ?? now();
    if (rule.type !== 'quorum' || fleet.hasPresentDeviceBesides(votes)) stuckSince.delete(index);
    else stuckSince.set(index, since);
    const mapShards = spec.merge === undefined ? Infinity : mapShardCount(spec);
    return stuckSince.has(index) && now() - since >= ABSENCE_MS && open.every(mapShards, (other) => stuckSince.has(other));
  }

  return (index, ballot, isAccepted) => {
    const count = differingResults(ballot);
    const results = count > 0 || isAccepted ? count : distinctResults(ballot);
    const platforms = results < 2 && !isAccepted ? differingPlatforms(ballot) : [];
    if (results < 2 && platforms.length < 2) return;
    const voters = ballot.votes;
    const reason = results < 2 ? platformExplanation(platforms) : explanation(count > 0 ? count : voters.length, results);
    if (spec.run !== undefined && !isAccepted && hasWaitedInVain(index, ballot))
      return void owner.abort({ index, reason: `${reason}. No other device has been connected for a minute` });
    if (results < 2) {
      if (spec.run !== undefined && !fleet.hasDeviceBesides(voters)) return void owner.abort({ index, reason });
      if (!hasWarned && (hasWarned = !fleet.hasPresentDeviceBesides(voters))) owner.warn(`shard ${index}: ${reason}`);
      return;
    }
    const cannotAgree = count >= MAX_DIFFERING_RESULTS || (count > 0 && !fleet.hasDeviceBesides(voters));
    if (spec.run !== undefined && !isAccepted && cannotAgree) return void owner.abort({ index, reason });
    // Under `maxError`, two different results are an audit that found a wrong one.
    const isStuck = rule.type === 'quorum' && !fleet.hasPresentDeviceBesides(voters);
    if (hasWarned || (count < SUSPICIOUS_RESULTS && !isStuck)) return;
    hasWarned = true;
    owner.warn(`shard ${index}: ${reason}`);
  };
}
