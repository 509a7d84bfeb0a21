import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import { fenceText } from '#contract/primitives.ts';
import type { System } from '#runtime/actor/system.ts';
import { RECLAIMED } from '#store/history.ts';
import type { MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { MemoryJob } from '#tests/support/memory-store/tables.ts';
import type { Operation } from '#tests/support/memory-store/transaction.ts';
import type { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import { OPEN_SHARD_STATES } from '#store/rules/shard-rules.ts';

import { ledgerViolations } from './ledger-invariant.ts';
import type { Violations } from './world.ts';

/** Facts that only the scenario knows. */
interface Truth {
  /** One of the machines returns wrong results. */
  readonly lies: boolean;
  /** The right output of each shard. */
  readonly right: (job: string, index: number) => string;
  /** Attempts that may run at once; null: any number. */
  readonly quota: number | null;
}

/**
 * The invariants of a grid, checked from outside at every database commit, every command that an agent obeys and every process exit. The
 * checker compares with its own observations, and reads only accounts from the code under test.
 */
export class GridPromises {
  readonly #violations: Violations;
  readonly #database: MemoryDatabase;
  /** The current epoch, by partition. */
  readonly #epochs = new Map<number, number>();
  /** The highest epoch ever issued, including those that a failover rolled back. */
  readonly #given = new Map<number, number>();
  /** The highest epoch that an agent has obeyed, by `agent partition`. */
  readonly #obeyed = new Map<string, number>();
  /** The attempts that have started, by `agent fence` since the last failover, which may issue a fence again. */
  readonly #started = new Set<string>();
  /** Outputs that were accepted, by shard id. */
  readonly #accepted = new Map<number, string>();
  readonly #lies: boolean;
  readonly #right: Truth['right'];
  readonly #quota: Truth['quota'];
  /** Attempts that were leased at the last commit. */
  #leased = 0;
  #commits = 0;
  /** The numbers of commits, by fence and by coordinator. */
  readonly #lastSuspended = new Map<number, number>();
  readonly #lastClaim = new Map<string, number>();

  constructor(violations: Violations, database: MemoryDatabase, { lies, right, quota }: Truth) {
    this.#quota = quota;
    this.#lies = lies;
    this.#violations = violations;
    this.#database = database;
    this.#right = right;
  }

  /** Called at each commit. */
  committed(owner: string, { method, epochs }: Operation): void {
    const { tables } = this.#database;
    this.#checkQuota(owner, method);
    if (method === 'takeOver') {
      for (const [partition, { id }] of tables.owners) {
        const epoch = tables.epochs.get(partition) ?? 0;
        if (id === owner && this.#epochs.get(partition) !== epoch) this.#taken(owner, partition, epoch);
      }
      return;
    }
    for (const [partition, epoch] of epochs) {
      const current = this.#epochs.get(partition);
      if (current === undefined || epoch === current) continue;
      this.#violations.add(`${method} of ${owner} was accepted with epoch ${epoch} of partition ${partition}, which is at ${current}`);
    }
    // A coordinator that writes to a job must hold its partition.
    if (epochs.size > 0) for (const job of tables.jobs.values()) if (epochs.has(job.row.partition)) this.#checkJob(job);
  }

  /**
   * Attempts that resume may exceed the quota, but no claim may add to that. A resumption takes no lock, so one that has followed the
   * coordinator's previous claim may also have followed the count of this one.
   */
  #checkQuota(owner: string, method: string): void {
    if (this.#quota === null) return;
    const { jobs, attemptsOfShard } = this.#database.tables;
    const leased = [...jobs.values()]
      .flatMap(({ row, shards }) => (row.state === 'running' || row.state === 'paused' ? shards : []))
      .flatMap(({ id }) => attemptsOfShard.get(id) ?? [])
      .filter(({ state }) => state === 'leased');
    const hasGrown = leased.length > this.#leased;
    this.#leased = leased.length;
    this.#commits += 1;
    for (const { fence, suspendedAt } of leased) if (suspendedAt !== undefined) this.#lastSuspended.set(fence.seq, this.#commits);
    if (method !== 'claim') return;
    const previous = this.#lastClaim.get(owner) ?? 0;
    this.#lastClaim.set(owner, this.#commits);
    const running = leased.filter(({ fence }) => (this.#lastSuspended.get(fence.seq) ?? -1) < previous).length;
    if (hasGrown && running > this.#quota)
      this.#violations.add(`after the leases of ${owner}, ${running} attempts run; the quota of the tenant is ${this.#quota}`);
  }

  #taken(owner: string, partition: number, epoch: number): void {
    const highest = this.#given.get(partition) ?? -1;
    if (epoch <= highest) this.#violations.add(`epoch ${epoch} of partition ${partition} was given to ${owner} after ${highest}`);
    this.#epochs.set(partition, epoch);
    this.#given.set(partition, epoch);
  }

  #checkJob({ row, shards }: MemoryJob): void {
    const { tables } = this.#database;
    const quorum = quorumOf(row.spec);
    const byBelief = maxErrorOf(row.spec) !== null;
    for (const shard of shards) {
      // Its voters lost their reputation before the seal, so it is decided again.
      if (byBelief && shard.output === null) this.#accepted.delete(shard.id);
      const output = shard.output?.sha256;
      const before = this.#accepted.get(shard.id);
      const accepted = shard.state === 'provisional' || shard.state === 'sealed';
      if (accepted && output === undefined) this.#violations.add(`shard ${shard.index} is ${shard.state} without an output`);
      if (before !== undefined && output !== before)
        this.#violations.add(`shard ${shard.index} had the output ${before.slice(0, 8)} and has ${output?.slice(0, 8) ?? 'none'}`);
      if (output !== undefined) {
        if (before === undefined && row.spec.open?.calls === undefined && output !== this.#right(row.id, shard.index))
          this.#violations.add(`shard ${shard.index} of ${row.id} has a wrong output`);
        this.#accepted.set(shard.id, output);
      }

      // An attempt and its copies fill one place, and cast one vote.
      const [groups, voted] = [new Set<number>(), new Set<number>()];
      let votes = 0;
      let agreeing = 0;
      const live = new Set<string>();
      for (const attempt of tables.attemptsOfShard.get(shard.id) ?? []) {
        const group = attempt.copyOf ?? attempt.fence.seq;
        if (attempt.state === 'leased') groups.add(group);
        if (attempt.reason === RECLAIMED && this.#started.has(`${attempt.device} ${fenceText(attempt.fence)}`))
          this.#violations.add(`shard ${shard.index} was taken back from the queue of ${attempt.device}, which has started it`);
        if (attempt.state === 'leased' || attempt.state === 'suspect') {
          if (live.has(attempt.device)) this.#violations.add(`shard ${shard.index} has two live attempts on ${attempt.device}`);
          live.add(attempt.device);
        }
        const vote = tables.voters.get(`${shard.id} ${attempt.device}`);
        if (vote === undefined || vote.fence.seq !== attempt.fence.seq || vote.fence.epoch !== attempt.fence.epoch) continue;
        votes += 1;
        if (voted.has(group)) this.#violations.add(`shard ${shard.index} has the votes of an attempt and of its copy`);
        voted.add(group);
        if (vote.output.sha256 === output) agreeing += 1;
      }
      const leased = groups.size;
      if (accepted && agreeing < quorum)
        this.#violations.add(`shard ${shard.index} was accepted with ${agreeing} votes that agree; the job asks for ${quorum}`);
      if (shard.wanted < 0) this.#violations.add(`shard ${shard.index} was leased more often than requested: wanted is ${shard.wanted}`);
      // Each ended attempt adds one wanted attempt. A vote adds another only if a device lies or is not credible alone.
      if (OPEN_SHARD_STATES.includes(shard.state) && shard.wanted + leased > quorum + (this.#lies || byBelief ? votes : 0))
        this.#violations.add(
          `shard ${shard.index} requests too many attempts: wants ${shard.wanted}, has ${leased} leases and ${votes} votes`,
        );
      const running = row.state !== 'cancelled' && row.state !== 'failed';
      if (running && OPEN_SHARD_STATES.includes(shard.state) && shard.wanted + leased + votes < quorum)
        this.#violations.add(
          `shard ${shard.index} is stuck: wants ${shard.wanted}, has ${leased} leases and ${votes} votes, needs ${quorum}`,
        );
    }
  }

  /** No coordinator may rely on a lease that has expired in the database. */
  leased(coordinator: string, now: number): void {
    const node = this.#database.tables.nodes.get(coordinator);
    if (node !== undefined && node.leaseUntil < now)
      this.#violations.add(`${coordinator} relies on a lease that expired ${(now - node.leaseUntil).toFixed(0)} ms ago`);
  }

  obeyed(agent: string, { partition, fence }: AttemptSpec): void {
    const key = `${agent} ${partition}`;
    this.#started.add(`${agent} ${fenceText(fence)}`);
    const highest = this.#obeyed.get(key) ?? -1;
    if (fence.epoch < highest) this.#violations.add(`${agent} obeyed epoch ${fence.epoch} of partition ${partition} after ${highest}`);
    this.#obeyed.set(key, Math.max(highest, fence.epoch));
  }

  /** The server lost its last commits, so what depended on them is open again. */
  failedOver(): void {
    this.#started.clear();
    const { tables } = this.#database;
    for (const [partition, epoch] of tables.epochs) this.#epochs.set(partition, epoch);
    for (const [id] of this.#accepted) {
      const output = tables.shards.get(id)?.output;
      if (output === null || output === undefined) this.#accepted.delete(id);
    }
  }

  /** Nothing is silently lost inside a process. */
  balanced(system: System): void {
    const { sent, handled, deadLettered, queued } = system.accounting();
    if (sent !== handled + deadLettered + queued)
      this.#violations.add(`${system.name}: sent ${sent}, handled ${handled}, dead letters ${deadLettered}, queued ${queued}`);
  }

  ledgersAddUp({ name, placement }: SimulatedCoordinator): void {
    for (const text of ledgerViolations(placement)) this.#violations.add(`${name}: ${text}`);
  }

  /** A transaction that locks several rows must lock them in id order. */
  deadlocked(): void {
    if (this.#database.lockOrderViolations > 0)
      this.#violations.add(`rows were locked out of id order ${this.#database.lockOrderViolations} times`);
    if (this.#database.deadlocks > 0) this.#violations.add(`${this.#database.deadlocks} deadlocks occurred`);
  }

  /** The final check that every job is in its expected state, whichever coordinator wrote to it. */
  end(): void {
    for (const job of this.#database.tables.jobs.values()) this.#checkJob(job);
  }
}
