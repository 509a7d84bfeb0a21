import type { Ballots } from './ballots.ts';
import type { OpenShard } from './open-shards.ts';
import { judge, type AcceptanceRule, type ShardBallot, type BallotVerdict } from './quorum.state.ts';
import type { AppTrust } from './trust-registry.ts';

/** When no trusted device has been connected for this long, shards stop waiting for one. */
const CORE_GONE_MS = 60_000;
const NOBODY: ReadonlySet<string> = new Set();

/** The action for a shard whose next vote may never arrive. */
export interface Remedy {
  readonly type: 'ask a trusted device' | 'ask another' | 'accept' | 'give up';
  readonly shard: OpenShard;
  readonly ballot: ShardBallot;
  readonly verdict: BallotVerdict;
}

/** Handles shards that wait for a device that has left: they go to another or a trusted device, or fail if no device can decide them. */
export class StalledShards {
  readonly #ballots: Ballots;
  readonly #trust: AppTrust;
  readonly #rule: AcceptanceRule;
  #coreSeenAt: number;

  constructor(ballots: Ballots, trust: AppTrust, rule: AcceptanceRule, now: number) {
    this.#ballots = ballots;
    this.#trust = trust;
    this.#rule = rule;
    this.#coreSeenAt = now;
  }

  /** Under a fixed quorum, this is false unless a shard has differing results or a trusted device's vote. */
  mayNeedHelp(): boolean {
    if (this.#rule.type === 'belief') return true;
    for (const [, { votes }] of this.#ballots.entries())
      if (votes.some(({ core, group }) => core || group !== votes[0]?.group)) return true;
    return false;
  }

  /** Checks all shards with votes, except those with a pending commit. */
  remedies(now: number, isBeingWritten: (index: number) => boolean): readonly Remedy[] {
    if (this.#trust.hasPresentTrustedBesides(NOBODY)) this.#coreSeenAt = now;
    const remedies: Remedy[] = [];
    for (const [index, ballot] of this.#ballots.entries()) {
      const shard = ballot.votes.length > 0 && !isBeingWritten(index) ? this.#ballots.open.get(index) : undefined;
      if (shard === undefined) continue;
      const verdict = judge({ ...ballot, planned: ballot.votes.length }, this.#rule, this.#trust);
      const isExpecting = ballot.planned > ballot.votes.length;
      // A device may lose its trust between its lease and its vote. No other is then on its way.
      const voters = new Set(ballot.votes.map(({ device }) => device));
      const asksAgain = shard.coreOnly && !isExpecting && this.#trust.hasPresentTrustedBesides(voters);
      const type = asksAgain ? 'ask a trusted device' : this.#remedyFor(shard, verdict, isExpecting, now);
      if (type !== null) remedies.push({ type, shard, ballot, verdict });
    }
    return remedies;
  }

  /** `isExpecting`: another vote was asked for. */
  #remedyFor({ coreOnly }: OpenShard, { decision }: BallotVerdict, isExpecting: boolean, now: number): Remedy['type'] | null {
    // This includes a vote that was requested while a device for it still existed.
    if (decision === 'unreachable') return 'give up';
    if (decision === 'core' && !coreOnly) return 'ask a trusted device';
    const mayCome = coreOnly ? now - this.#coreSeenAt < CORE_GONE_MS : isExpecting;
    if (this.#rule.type === 'belief' && mayCome) return null;
    if (decision === 'accept') return 'accept';
    return decision === 'another' && this.#rule.type === 'belief' ? 'ask another' : null;
  }
}
