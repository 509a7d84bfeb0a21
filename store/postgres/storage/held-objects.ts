import { type RawBuilder, sql } from 'kysely';

import { type Database, inTransaction } from '../transaction.ts';
import { USE_INDEXES } from './references.ts';

/** `objects.is_held` only saves the sweep a look. If it is wrong, an unused object stays until the next full check. */

const PAGE_ROWS = 5_000;

const IS_HELD = sql`(exists (select from object_owners where sha256 = o.sha256 and counted_as is not null and not needs_count offset 0)
  or exists (select from chunk_lists where list = o.sha256 offset 0))`;

/** Corrects the flag in a page of the objects `o` that meet the condition. Returns the hash after which the next page starts, or null. */
export function correctHeld(db: Database, condition: RawBuilder<unknown>, after: string): Promise<string | null> {
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const { rows } = await sql<{ sha256: string; isWrong: boolean }>`
      select sha256, is_held <> ${IS_HELD} as "isWrong" from objects o where ${condition} and sha256 > ${after} order by sha256 limit ${PAGE_ROWS}
    `.execute(tx);
    const wrong = rows.flatMap(({ sha256, isWrong }) => (isWrong ? sha256 : []));
    const locked = await sql<{ sha256: string }>`
      select sha256 from objects where sha256 = any(${wrong}::text[]) for no key update skip locked
    `.execute(tx);
    // A new statement sees the deletions that ended before the locks were granted.
    tx.send(sql`update objects o set is_held = ${IS_HELD} where sha256 = any(${locked.rows.map(({ sha256 }) => sha256)}::text[])`);
    return rows[PAGE_ROWS - 1]?.sha256 ?? null;
  });
}
