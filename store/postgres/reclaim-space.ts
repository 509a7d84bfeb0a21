import { sql } from 'kysely';

import type { Database } from './transaction.ts';

/** Deleting rows fills the write-ahead log, so a checkpoint is forced beyond this size. That needs the embedded server's superuser. */

const MAX_UNCHECKPOINTED_BYTES = 4 * 1024 ** 2;
const WAL_SEGMENT_BYTES = 16 * 1024 ** 2;
/** A rewrite blocks the table, so it must free at least this much, and this share of it. */
const MIN_GAIN_BYTES = 1024 ** 2;
const MIN_GAIN_SHARE = 0.2;
/** Every other statement on the table queues behind a rewrite that waits for its lock. */
const LOCK_WAIT = '3s';
const SKIPPED_BY_STATE: Readonly<Record<string, 'in-use' | 'no-room'>> = { '55P03': 'in-use', '40P01': 'in-use', '53100': 'no-room' };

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

/** Sizes in bytes. */
export interface TableSpace {
  readonly name: string;
  /** With its indexes. */
  readonly bytes: number;
  /** An estimate of the free disk space that a rewrite needs: for the copy, for sorting its indexes, and for the write-ahead log. */
  readonly neededBytes: number;
}

/** The folder of the server's files. */
export async function dataDirectory(db: Database): Promise<string> {
  const { rows } = await sql<{ data_directory: string }>`show data_directory`.execute(db);
  return rows[0]?.data_directory ?? '';
}

/** The tables that a rewrite would shrink considerably. It reads every table, and blocks nothing. */
export async function measureBloatedTables(db: Database, signal: AbortSignal): Promise<TableSpace[]> {
  const { rows: tables } = await sql<{ name: string; bytes: number; wal: number }>`
    select relname as name, pg_total_relation_size(oid) as bytes, 2 * pg_size_bytes(current_setting('max_wal_size')) as wal
    from pg_class where relkind = 'r' and relnamespace = 'public'::regnamespace and pg_total_relation_size(oid) > ${MIN_GAIN_BYTES}
  `.execute(db);
  const bloated: TableSpace[] = [];
  for (const { name, bytes, wal } of tables) {
    const { heap, indexes } = await cancellable(db, signal, (connection) => liveBytes(connection, name));
    const copy = heap + indexes;
    if (bytes - copy < Math.max(MIN_GAIN_BYTES, bytes * MIN_GAIN_SHARE)) continue;
    bloated.push({ name, bytes, neededBytes: copy + indexes + Math.min(copy, wal) + WAL_SEGMENT_BYTES });
  }
  return bloated;
}

/** Estimates the sizes of a table's copy. Rows and index entries have headers, and pages are not filled completely. A GIN index has many entries for a row, and counts in full. */
async function liveBytes(db: Database, table: string): Promise<{ heap: number; indexes: number }> {
  await sql`analyze ${sql.id(table)}`.execute(db);
  const { rows } = await sql<{ heap: number; indexes: number }>`
    select
      (select coalesce(1.1 * sum(pg_column_size(live.*) + 8), 0)::bigint from ${sql.id(table)} live) as heap,
      coalesce(sum(case
        when relam = (select oid from pg_am where amname = 'btree') then 1.15 * greatest(built.reltuples, 0) * (16 + key.width)
        else pg_relation_size(indexrelid)
      end), 0)::bigint as indexes
    from pg_index join pg_class built on built.oid = indexrelid, lateral (
      select sum(coalesce(avg_width, 32)) as width
      from unnest(indkey::int2[]) number
      left join pg_attribute on attrelid = indrelid and attnum = number
      left join pg_stats on schemaname = 'public' and tablename = ${table} and pg_stats.attname = pg_attribute.attname
    ) key
    where indrelid = quote_ident(${table})::regclass
  `.execute(db);
  return rows[0] ?? { heap: 0, indexes: 0 };
}

/** Rewrites a table without its free space, and returns its new size in bytes, or why it is unchanged. Nothing can use it meanwhile. */
export async function rewriteTable(db: Database, table: string, signal: AbortSignal): Promise<number | 'in-use' | 'no-room'> {
  try {
    await cancellable(db, signal, async (connection) => {
      await sql`set lock_timeout = ${sql.lit(LOCK_WAIT)}`.execute(connection);
      await sql`vacuum full ${sql.id(table)}`.execute(connection);
    });
  } catch (error) {
    const skipped = error instanceof Error && 'code' in error ? SKIPPED_BY_STATE[String(error.code)] : undefined;
    if (skipped === undefined) throw error;
    return skipped;
  }
  // The copy has no visibility map, which scans of only an index need.
  await cancellable(db, signal, (connection) => sql`vacuum (skip_locked) ${sql.id(table)}`.execute(connection));
  await recycleWal(db);
  const { rows } = await sql<{ bytes: number }>`select pg_total_relation_size(quote_ident(${table})) as bytes`.execute(db);
  return rows[0]?.bytes ?? 0;
}

/** Runs `work` on one connection outside a transaction, and cancels its statement when `signal` aborts. */
function cancellable<T>(db: Database, signal: AbortSignal, work: (connection: Database) => Promise<T>): Promise<T> {
  return db.connection().execute(async (connection) => {
    const { rows } = await sql<{ pid: number }>`select pg_backend_pid() as pid`.execute(connection);
    const cancel = (): void => void sql`select pg_cancel_backend(${rows[0]?.pid})`.execute(db).catch(() => {});
    signal.throwIfAborted();
    signal.addEventListener('abort', cancel);
    try {
      return await work(connection);
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      signal.removeEventListener('abort', cancel);
    }
  });
}
