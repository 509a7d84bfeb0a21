import { type RawBuilder, sql } from 'kysely';

import type { InferenceRecords, TenantScope } from '../../retention.ts';
import { type Database, inTransaction } from '../transaction.ts';
import { addToTotals, lockTotals } from './count-storage.ts';
import { tenantsIn } from './tenants-in.ts';

const MAX_KEYS_PER_QUERY = 100_000;
const MAX_BATCH_ROWS = 2_000;
/** A batch of the OpenAI API may have fifty thousand results. */
const MAX_BATCHES_PER_DELETE = 5;

function expired(before: InferenceRecords, scope?: TenantScope): Record<keyof InferenceRecords, RawBuilder<unknown>> {
  return {
    answers: sql`answers where tenant = any(${tenantsIn('answers', scope)}) and at < ${before.answers}`,
    usage: sql`usage where tenant = any(${tenantsIn('usage', scope)}) and at < ${before.usage}`,
    batches: sql`batches where tenant = any(${tenantsIn('batches', scope)}) and not open and created_at < ${before.batches}`,
  };
}

export async function pruneInferenceRecords(db: Database, before: InferenceRecords, scope?: TenantScope): Promise<InferenceRecords> {
  const rows = expired(before, scope);
  const answers = await deleteInBatches<string>({
    find: sql`select id as key from ${rows.answers}`,
    remove: (ids) =>
      inTransaction(db, async (tx) => {
        lockTotals(tx);
        tx.send(sql`
          with gone as (delete from answers where id = any(${ids}::text[]) returning tenant, at, octet_length(statement) as bytes)
          ${addToTotals(sql`select tenant, 'logs', -bytes from gone join storage_totals using (tenant) where at <= answers_until`)}
        `);
      }),
    db,
  });
  const usage = await deleteInBatches<string>({
    find: sql`select id as key from ${rows.usage}`,
    remove: (ids) => sql`delete from usage where id = any(${ids}::text[])`.execute(db),
    db,
  });
  const batches = await deleteInBatches<string>({
    find: sql`select id as key from ${rows.batches}`,
    remove: (ids) =>
      sql`
        with gone as (delete from batches where id = any(${ids}::text[]) returning body::json as body, tenant, counted_bytes),
          results as (delete from batch_results where batch = any(${ids}::text[])),
          uncounted as (${addToTotals(sql`select tenant, 'files', -counted_bytes from gone`)})
        delete from api_files where id in (select body ->> 'output_file_id' from gone union all select body ->> 'error_file_id' from gone)
      `.execute(db),
    batchSize: MAX_BATCHES_PER_DELETE,
    db,
  });
  return { answers, usage, batches };
}

export async function countInferenceRecords(db: Database, before: InferenceRecords, scope?: TenantScope): Promise<InferenceRecords> {
  const { answers, usage, batches } = expired(before, scope);
  const { rows } = await sql<InferenceRecords>`
    select (select count(*) from ${answers}) as answers, (select count(*) from ${usage}) as usage, (select count(*) from ${batches}) as batches
  `.execute(db);
  return rows[0] ?? { answers: 0, usage: 0, batches: 0 };
}

interface BatchedDelete<Key> {
  readonly db: Database;
  /** A query with the single column `key`. */
  readonly find: RawBuilder<unknown>;
  readonly remove: (keys: readonly Key[]) => Promise<unknown>;
  readonly batchSize?: number;
}

/** Finds many keys in one query and deletes them in small batches, so that no lock is held for long. Returns the number of keys. */
export async function deleteInBatches<Key>({ db, find, remove, batchSize = MAX_BATCH_ROWS }: BatchedDelete<Key>): Promise<number> {
  for (let total = 0; ;) {
    const { rows } = await sql<{ key: Key }>`${find} limit ${MAX_KEYS_PER_QUERY}`.execute(db);
    const keys = rows.map(({ key }) => key);
    for (let n = 0; n < keys.length; n += batchSize) await remove(keys.slice(n, n + batchSize));
    total += keys.length;
    if (keys.length < MAX_KEYS_PER_QUERY) return total;
  }
}
