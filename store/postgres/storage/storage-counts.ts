import { sql } from 'kysely';

import { FULL_CHECK_MS, type StorageCountMethods } from '../../retention.ts';
import { ADVISORY_LOCKS } from '../advisory-locks.ts';
import { deleteUnusedSignatures } from '../jobs/retention.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';
import { countedIn, countJobs, countObjects, countStorage } from './count-storage.ts';
import { correctHeld } from './held-objects.ts';

const PAGE_ROWS = 5_000;

/** The parts of the full check. Each takes the position that its last step has returned, or '', and returns null at its end. */
const CHECKS: readonly ((db: Database, after: string) => Promise<string | null>)[] = [
  async (db, after) => {
    const chosen = sql`j.counted is not null ${after === '' ? sql`` : sql`and j.id > ${after}::uuid`} order by j.id`;
    return (await countJobs(db, chosen)).at(-1) ?? null;
  },
  async (db, after) => {
    const { rows } = await sql<{ last: string | null }>`
      with page as materialized (select distinct sha256 from object_owners where sha256 > ${after} order by sha256 limit ${PAGE_ROWS}),
        locked as materialized (
          select sha256, tenant from object_owners where sha256 = any(array(select sha256 from page)) and counted_as is not null
          for no key update skip locked
        ),
        marked as (update object_owners w set needs_count = true from locked l where (w.sha256, w.tenant) = (l.sha256, l.tenant))
      select max(sha256) as last from page
    `.execute(db);
    return rows[0]?.last ?? null;
  },
  (db, after) => correctHeld(db, sql`true`, after),
  (db) => inTransaction(db, correctTotals).then(() => null),
  (db) => deleteUnusedSignatures(db).then(() => null),
];

/** It adds the difference that one snapshot shows, so it only has to exclude another correction. */
async function correctTotals(tx: Tx): Promise<void> {
  tx.send(sql`select pg_advisory_xact_lock(${ADVISORY_LOCKS.storageTotals}::int, 0)`);
  const drift = (kind: string) => sql`${sql.id(kind)} = ${sql.id(kind)} + coalesce((d.bytes ->> ${sql.lit(kind)})::bigint, 0)`;
  await sql`
    with parts (tenant, kind, bytes) as (
      ${countedIn('jobs', 1)}
      union all select tenant, counted_as, size from object_owners where counted_as is not null
      union all select tenant, 'files', counted_bytes from batches
      union all select tenant, 'logs', octet_length(statement) from answers join storage_totals using (tenant) where at <= answers_until
      union all select tenant, unnest(array['inputs', 'outputs', 'logs', 'files']), -unnest(array[inputs, outputs, logs, files]) from storage_totals
    ), drifts as materialized (
      select tenant, jsonb_object_agg(kind, bytes) as bytes from (select tenant, kind, sum(bytes) as bytes from parts group by 1, 2) k
      where bytes <> 0 group by tenant
    )
    update storage_totals t set ${sql.join(['inputs', 'outputs', 'logs', 'files'].map(drift))} from drifts d where d.tenant = t.tenant
  `.execute(tx);
}

export function storageCountMethods(db: Database): StorageCountMethods {
  return {
    countStorage: (at) => countStorage(db, at),
    holdObjects: (after) => correctHeld(db, sql`not is_held`, after),
    async checkStorage(position) {
      const [part = '0', after = ''] = position === '' ? [] : position.split(' ');
      const next = (await CHECKS[Number(part)]?.(db, after)) ?? null;
      while (await countObjects(db));
      if (next !== null) return `${part} ${next}`;
      return Number(part) + 1 < CHECKS.length ? String(Number(part) + 1) : null;
    },
    async takeFullCheck(at, nextAt, hasChecked) {
      // A time far ahead means that the clock was wrong.
      const { rows } = await sql`
        update sweeps set full_check_at = ${nextAt}
        where ${hasChecked}::boolean or full_check_at <= ${at} or full_check_at > ${at + 2 * FULL_CHECK_MS} returning id
      `.execute(db);
      return rows.length === 1;
    },
  };
}
