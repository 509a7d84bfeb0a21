import { sql } from 'kysely';

import { ADVANCE_SEQUENCES_AFTER_FAILOVER } from '../lost-numbers.ts';
import type { Tx } from '../transaction.ts';

/**
 * Allocates the sequence numbers of one coordinator's fences.
 *
 * A vote under a fence that was issued twice would be refused, and would bar its device from the second lease's shard. A database failover
 * can set the sequence back, so the next query advances it. In case a second failover loses that too, the coordinator also skips every
 * number up to the highest that it has issued.
 */
export class FenceNumbers {
  #highest = 0;

  /** A new fence must be above this number. */
  get highest(): number {
    return this.#highest;
  }

  issued(seq: number): void {
    this.#highest = Math.max(this.#highest, seq);
  }

  /** Unused numbers, in ascending order. */
  async next(tx: Tx, count: number): Promise<readonly number[]> {
    const { highest } = this;
    const { rows } = await sql<{ seqs: string }>`
      select string_agg(nextval('attempt_fence')::text, ',') as seqs from generate_series(1, ${count}::int)
      where ${ADVANCE_SEQUENCES_AFTER_FAILOVER}
    `.execute(tx);
    const seqs = rows[0]?.seqs.split(',').map(Number) ?? [];
    const first = seqs[0] ?? Infinity;
    const last = seqs.at(-1) ?? 0;
    this.issued(last);
    if (first > highest) return seqs;
    // `setval` could lower the sequence again after another coordinator has raised it further.
    await sql`select max(nextval('attempt_fence')) from generate_series(${last + 1}::bigint, ${highest}::bigint)`.execute(tx);
    return this.next(tx, count);
  }
}
