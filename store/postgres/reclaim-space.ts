import { sql } from 'kysely';

import type { Database } from './transaction.ts';

/** Deleting rows fills the write-ahead log, so a checkpoint is forced beyond this size. That needs the embedded server's superuser. */

const MAX_UNCHECKPOINTED_BYTES = 4 * 1024 ** 2;

/** Lets the server reuse the files of its write-ahead log, instead of adding more. */
export async function recycleWal(db: Database): Promise<void> {
  const { rows } = await sql`
    select from pg_control_checkpoint() where pg_current_wal_insert_lsn() - redo_lsn > ${MAX_UNCHECKPOINTED_BYTES}
  `.execute(db);
  if (rows.length > 0) await sql`checkpoint`.execute(db);
}

/** Returns the deleted rows at the end of `attempt_logs` to the file system. `isSlow` limits the vacuum to about 7 MB a second. */
export async function vacuumLogs(db: Database, isSlow: boolean): Promise<void> {
  await db.connection().execute(async (connection) => {
    await sql`set vacuum_cost_delay = ${sql.lit(isSlow ? 10 : 0)}`.execute(connection);
    await sql`vacuum attempt_logs`.execute(connection);
  });
}
