import type { AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText } from '#contract/primitives.ts';
import type { MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { OPEN_SHARD_STATES, VOTING_ATTEMPT_STATES } from '#store/rules/shard-rules.ts';

import type { Violations } from './world.ts';

/** For this long after a failover, actors may still act on data that was rolled back. */
const STALE_MS = 3_000;

interface Acknowledged {
  readonly device: string;
  readonly vote: VoteMessage;
  /** `lost`: a failover rolled it back. `again`: its agent has resent it since. */
  state: 'kept' | 'lost' | 'again';
}

/**
 * No acknowledged vote is lost. If a failover rolls one back, its agent must resend it before computing the shard again, and the grid must
 * count it. The exceptions: its lease was lost too, its shard no longer accepts it, or its device is in quarantine by then.
 */
export class VotePromises {
  readonly #violations: Violations;
  readonly #database: MemoryDatabase;
  readonly #now: () => number;
  /** By device, signature and fence, since a lost fence may be issued again. */
  readonly #votes = new Map<string, Acknowledged>();
  #failedOverAt = -Infinity;

  constructor(violations: Violations, database: MemoryDatabase, now: () => number) {
    this.#violations = violations;
    this.#database = database;
    this.#now = now;
  }

  /** `isForgotten`: a failover rolled it back while the acknowledgement was in flight. */
  acknowledged(device: string, vote: VoteMessage, isForgotten = false): void {
    this.#votes.set(keyOf(device, vote), { device, vote, state: isForgotten ? 'lost' : 'kept' });
  }

  failedOver(): void {
    this.#failedOverAt = this.#now();
    for (const one of this.#votes.values()) if (!this.#isOnRecord(one)) one.state = 'lost';
  }

  sentAgain(device: string, vote: VoteMessage): void {
    const one = this.#votes.get(keyOf(device, vote));
    if (one?.state === 'lost') one.state = 'again';
  }

  obeyed(device: string, { job, shard }: AttemptSpec): void {
    if (this.#failedOverAt === -Infinity || this.#now() - this.#failedOverAt < STALE_MS) return;
    for (const one of this.#votes.values()) {
      if (one.state !== 'lost' || one.device !== device || one.vote.job !== job || one.vote.shard !== shard) continue;
      if (this.#isOwed(one, VOTING_ATTEMPT_STATES)) this.#add(one, 'was lost, and its agent recomputes it instead of resending it');
    }
  }

  /** A refusal ends the attempt, so an ended attempt is no exception here. */
  refused(device: string, vote: VoteMessage): void {
    const one = this.#votes.get(keyOf(device, vote));
    if (one?.state === 'again' && this.#isOwed(one, ['refused']) && !this.#isInQuarantine(one))
      this.#add(one, 'was lost, sent again and refused');
  }

  end(): void {
    for (const one of this.#votes.values())
      if (one.state === 'kept' ? !this.#isOnRecord(one) : this.#isOwed(one, VOTING_ATTEMPT_STATES)) this.#add(one, 'is gone');
  }

  /** Its lease is in one of these states, its shard is open, and its device has no vote there. */
  #isOwed({ device, vote }: Acknowledged, states: readonly string[]): boolean {
    const { attempts, shards, voters, jobs } = this.#database.tables;
    const attempt = attempts.get(fenceText(vote.fence));
    const shard = attempt && shards.get(attempt.shardId);
    if (attempt?.device !== device || shard?.job !== vote.job || shard.index !== vote.shard) return false;
    const isOver = ['cancelled', 'failed'].includes(jobs.get(vote.job)?.row.state ?? 'failed');
    return !isOver && states.includes(attempt.state) && OPEN_SHARD_STATES.includes(shard.state) && !voters.has(`${shard.id} ${device}`);
  }

  /** According to the database: one that a failover rolled back is no exception. */
  #isInQuarantine({ device, vote }: Acknowledged): boolean {
    const { jobs, reputations } = this.#database.tables;
    const app = jobs.get(vote.job)?.row.spec.module?.sha256;
    return app !== undefined && (reputations.get(`${app} ${device}`)?.quarantine ?? null) !== null;
  }

  #isOnRecord({ device, vote }: Acknowledged): boolean {
    const votes = this.#database.tables.jobs.get(vote.job)?.votes ?? [];
    return votes.some((one) => one.refusal === null && one.device === device && one.signature === vote.signature);
  }

  #add({ device, vote }: Acknowledged, what: string): void {
    this.#violations.add(`the acknowledged vote ${fenceText(vote.fence)} of ${device} on shard ${vote.shard} ${what}`);
  }
}

function keyOf(device: string, { signature, fence }: VoteMessage): string {
  return `${device} ${signature} ${fenceText(fence)}`;
}
