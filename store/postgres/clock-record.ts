import { sql } from 'kysely';

import { type ClockMethods, type ClockRecord, MAX_DUE_MS } from '../clock/clock-record.ts';
import { DEFERRED } from '../rules/shard-rules.ts';
import type { Database } from './transaction.ts';

/** The tables and columns with times that a clock that was ahead may have set too far in the future. */
const DUE_TIMES = [
  ['sweeps', 'due_at'],
  ['sweeps', 'held_until'],
  ['notices', 'next_at'],
  ['batches', 'held_until'],
  ['job_shards', 'retry_at'],
  ['tenants', 'measure_at'],
  ['objects', 'recorded_at'],
] as const;

export function clockMethods(db: Database): ClockMethods {
  return {
    async clockSkew(at) {
      const { rows } = await sql<{ ms: number }>`select (extract(epoch from clock_timestamp()) * 1000)::float8 as ms`.execute(db);
      return Math.abs(at - (rows[0]?.ms ?? at));
    },
    async clockRecord() {
      const { rows } = await sql<ClockRecord>`select checked_at as "checkedAt", jumps from sweeps`.execute(db);
      return rows[0] ?? { checkedAt: 0, jumps: [] };
    },
    async saveClockRecord({ checkedAt, jumps }, replaces) {
      await sql`update sweeps set checked_at = ${checkedAt}, jumps = ${JSON.stringify(jumps)}::jsonb where checked_at = ${replaces}`.execute(
        db,
      );
    },
    async rewindDueTimes(at) {
      for (const [table, name] of DUE_TIMES) {
        const column = sql.ref(name);
        await sql`update ${sql.table(table)} set ${column} = ${at} where ${column} > ${at + MAX_DUE_MS} and ${column} < ${DEFERRED}`.execute(
          db,
        );
      }
      await sql`update deployment_messages set due_at = ${at} + every_ms where due_at > ${at + MAX_DUE_MS} + every_ms`.execute(db);
    },
  };
}
