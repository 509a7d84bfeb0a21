import { groupsOf, type Comparable, type Comparator } from '#contract/jobs/comparator.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { ActiveJob, VoteRow } from '#store/rows.ts';
import { groupOf } from '#store/rules/attempt-rules.ts';

import { OpenShards, type OpenShard } from './open-shards.ts';
import { classOf, type BallotVote, type ShardBallot } from './quorum.state.ts';
import type { AppTrust } from './trust-registry.ts';
import type { KnownLease } from './vote-checks.ts';

/** The stored rows from which a job's ballots are built at its activation. */
export type Rows = Pick<ActiveJob, 'states' | 'touched' | 'attempts' | 'votes'>;

/** The job's comparator, and the outputs of the votes on open shards as it reads them, by digest. */
export interface Comparing {
  readonly comparator: Comparator;
  readonly values: ReadonlyMap<string, Comparable | null>;
}

/** The number of leases of accepted shards that are remembered, to distinguish a late vote from a forged one. */
const MAX_SETTLED_LEASES = 20_000;

/** The QuorumActor's leases and ballots. A ballot has the votes on one open shard, which is a shard that still takes votes. */
export class Ballots {
  readonly leases: ReadonlyMap<string, KnownLease>;
  /** Signatures of the votes that count, by fence. */
  readonly cast = new Map<string, string>();
  readonly open: OpenShards;
  readonly #leases = new Map<string, KnownLease>();
  /** The fences of each open shard. */
  readonly #fences = new Map<number, string[]>();
  /** The fences of accepted shards, oldest first. */
  readonly #settled = new Set<string>();
  readonly #ballots = new Map<number, ShardBallot>();
  readonly #planned = new Map<number, number>();
  readonly #trust: AppTrust;
  readonly #firstVotes: number;
  readonly #comparator: Comparator | null;

  /** `firstVotes` is the number of attempts that a new shard needs. The last argument is null for a job without a comparator. */
  constructor({ states, touched, attempts, votes }: Rows, trust: AppTrust, firstVotes: number, comparing: Comparing | null = null) {
    this.#trust = trust;
    this.#firstVotes = firstVotes;
    this.#comparator = comparing?.comparator ?? null;
    this.leases = this.#leases;
    this.open = new OpenShards(states, touched);
    for (const { index, wanted } of touched) if (wanted !== firstVotes) this.#planned.set(index, wanted);
    for (const attempt of attempts) this.leased(attempt);
    // An attempt and its copies cast one vote.
    const groups = new Map(attempts.filter(({ state }) => state === 'leased').map((attempt) => [groupOf(attempt), attempt.index]));
    for (const index of groups.values()) this.#planned.set(index, (this.#planned.get(index) ?? firstVotes) + 1);
    for (const vote of votes) {
      this.leased(vote);
      this.cast.set(fenceText(vote.fence), vote.signature);
      const ballot = this.of(vote.index);
      this.add(ballot, vote, comparing?.values.get(vote.output.sha256) ?? null);
      ballot.planned += 1;
    }
  }

  leased(lease: KnownLease): void {
    const fence = fenceText(lease.fence);
    if (this.#leases.has(fence)) return;
    this.#leases.set(fence, lease);
    // The shard was accepted while it was being leased.
    if (!this.open.has(lease.index)) return void this.#settled.add(fence);
    this.open.leased(lease.index, lease.shardId);
    const fences = this.#fences.get(lease.index);
    if (fences === undefined) this.#fences.set(lease.index, [fence]);
    else fences.push(fence);
  }

  of(index: number): ShardBallot {
    let ballot = this.#ballots.get(index);
    if (ballot === undefined) {
      ballot = { votes: [], planned: this.#planned.get(index) ?? this.#firstVotes, learned: false };
      this.#ballots.set(index, ballot);
    }
    return ballot;
  }

  hasVoted(index: number, device: string): boolean {
    return this.#ballots.get(index)?.votes.some((vote) => vote.device === device) ?? false;
  }

  /** The class of the machine that holds this lease, where classes matter. */
  machineOf(fence: Fence): { readonly machineClass?: string } {
    const machineClass = this.#leases.get(fenceText(fence))?.machineClass;
    return machineClass === undefined ? {} : { machineClass };
  }

  /** Refuses a late vote from another machine class than the stored votes, because their results are not comparable. */
  refusalByClass(index: number, lease: KnownLease | undefined): string | null {
    const ballot = this.#ballots.get(index);
    const bound = ballot === undefined ? undefined : classOf(ballot);
    if (bound === undefined || bound === lease?.machineClass) return null;
    return `the machine is of another class (${lease?.machineClass ?? 'unknown'}) than those that have voted (${bound})`;
  }

  /**
   * Refuses a second vote from the same owner. For temporary devices, and jobs that demand distinct owners. Placement keeps such devices
   * apart, but an expired attempt may still vote.
   */
  refusalByOwner(index: number, principal: string): string | null {
    const hasVoted = this.#ballots.get(index)?.votes.some((vote) => vote.principal === principal) ?? false;
    return hasVoted ? 'another device of the same owner has voted on this shard' : null;
  }

  /** Adds a vote. With a comparator, all votes of the shard are grouped again. */
  add(ballot: ShardBallot, vote: VoteRow, value: Comparable | null): void {
    ballot.votes.push(this.#voteOf(vote, value));
    this.#regroup(ballot);
  }

  /** Removes a device's vote. */
  drop(ballot: ShardBallot, device: string): void {
    const at = ballot.votes.findIndex((vote) => vote.device === device);
    if (at >= 0) ballot.votes.splice(at, 1);
    this.#regroup(ballot);
  }

  /** Builds a separate ballot from these votes. */
  ballotOf(votes: readonly VoteRow[], values: ReadonlyMap<string, Comparable | null> | null): ShardBallot {
    const cast = votes.map((vote) => this.#voteOf(vote, values?.get(vote.output.sha256) ?? null));
    const ballot = { votes: cast, planned: cast.length, learned: cast.length > 1 };
    this.#regroup(ballot);
    return ballot;
  }

  #regroup({ votes }: ShardBallot): void {
    if (this.#comparator === null) return;
    const groups = groupsOf(
      this.#comparator,
      votes.flatMap(({ compared }) => compared ?? []),
    );
    for (const [n, vote] of votes.entries()) vote.group = groups[n] ?? vote.group;
  }

  #voteOf({ device, output, fence, machineClass }: VoteRow, value: Comparable | null): BallotVote {
    const member = this.#trust.memberOf(device);
    const compared = this.#comparator === null ? {} : { compared: { fence, sha256: output.sha256, value } };
    const alike = machineClass === undefined ? {} : { machineClass };
    const platform = this.#trust.platformOf(device);
    return {
      ...(platform && { platform }),
      device,
      principal: member?.principal ?? device,
      core: member?.trusted ?? false,
      group: output.sha256,
      output,
      ...alike,
      ...compared,
    };
  }

  /** Closes a shard for votes. The review reads its votes from the store again. */
  close(index: number): OpenShard | undefined {
    return this.open.close(index);
  }

  /** Drops the ballot of a provisional shard. Its leases and signatures are remembered for a while. */
  forget(index: number): void {
    this.#ballots.delete(index);
    this.#planned.delete(index);
    for (const fence of this.#fences.get(index) ?? []) this.#settled.add(fence);
    this.#fences.delete(index);
    for (const fence of this.#settled) {
      if (this.#settled.size <= MAX_SETTLED_LEASES) break;
      this.#settled.delete(fence);
      this.#leases.delete(fence);
      this.cast.delete(fence);
    }
  }

  reopen(shard: OpenShard, ballot: ShardBallot): void {
    this.open.open(shard);
    this.#ballots.set(shard.index, ballot);
  }

  entries(): Iterable<[number, ShardBallot]> {
    return this.#ballots;
  }
}
