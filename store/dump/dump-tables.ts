import { type RawBuilder, sql } from 'kysely';
import { z } from 'zod';

import { PRIVATE_JOB_IDS } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';

import { entities } from '../entities.ts';
import { SINGLE_USER_TIME } from '../objects.ts';
import { REFERENCED_OBJECTS } from '../postgres/objects.ts';
import type { Database, Queryable } from '../postgres/transaction.ts';
import { parseLine, type DumpLine, type DumpWriter } from './dump-file.ts';

/** Converts all tables and sequences to export lines and back. PostgreSQL itself formats and parses the rows, so no value is altered. */

const TABLES: readonly string[] = entities.map(({ meta }) => meta.tableName);
const MAX_BATCH_ROWS = 2_000;
/** A batch of rows is sent as one text value, which is limited to 512 MiB. A single job row can have megabytes. */
const MAX_BATCH_CHARACTERS = 16 * 1024 ** 2;
/** The number of rows that an export holds in memory at once. */
const ROWS_FETCHED = 100;

const SequenceLine = z.strictObject({ name: z.string(), value: z.number().int().positive() });

export type OnTable = (table: string, rows: number) => void;

interface Snapshot {
  readonly rows: number;
  /** The objects that the rows refer to. Checkpoints and the objects of deployments' jobs are transient: work continues without them. */
  readonly needed: readonly { readonly sha256: string; readonly size: number; readonly isTransient: boolean }[];
}

const IN_PRIVATE_ID_RANGE = sql`between ${sql.lit(PRIVATE_JOB_IDS[0])} and ${sql.lit(PRIVATE_JOB_IDS[1])}`;

/** Leaves out private jobs, which hold recordings and their transcripts, and end with their request. */
function rowFilter(table: string, jobTables: readonly string[]): RawBuilder<unknown> {
  if (table === 'jobs') return sql`where id not ${IN_PRIVATE_ID_RANGE}`;
  if (table === 'chunk_attempts') return sql`where chunk not in (select first_id from shard_chunks where job_id ${IN_PRIVATE_ID_RANGE})`;
  return jobTables.includes(table) ? sql`where (job_id ${IN_PRIVATE_ID_RANGE}) is not true` : sql``;
}

async function tablesOfJobs(tx: Queryable): Promise<string[]> {
  const { rows } = await sql<{ name: string }>`
    select table_name as name from information_schema.columns where table_schema = current_schema() and column_name = 'job_id'
  `.execute(tx);
  return rows.map(({ name }) => name);
}

async function neededObjects(tx: Queryable): Promise<Snapshot['needed']> {
  // These CTEs shadow the tables of the same names, which limits `REFERENCED_OBJECTS` to the exported jobs.
  const ofJobs = ['shard_attempts', 'shard_chunks', 'attempt_reports']
    .map((name) => sql.table(name))
    .map((table) => sql`${table} as (select * from ${table} where job_id in (select id from jobs))`);
  const wantedWith = (condition: RawBuilder<unknown>) => sql`
    with jobs as not materialized (select * from jobs where id not ${IN_PRIVATE_ID_RANGE} and ${condition}), ${sql.join(ofJobs)}
    select distinct sha256 from (${REFERENCED_OBJECTS}) w
  `;
  const { rows } = await sql<Snapshot['needed'][number]>`
    with wanted as materialized (${wantedWith(sql`true`)}), lasting as materialized (${wantedWith(sql`deployment is null`)})
    select sha256, size, recorded_at = ${SINGLE_USER_TIME} or lasting.sha256 is null as "isTransient"
    from objects join wanted using (sha256) left join lasting using (sha256)
  `.execute(tx);
  return rows;
}

/** Writes a consistent snapshot, even of a running grid. */
export async function dumpTables(db: Database, writer: Pick<DumpWriter, 'put'>, onTable: OnTable): Promise<Snapshot> {
  let total = 0;
  const needed = await db
    .transaction()
    .setIsolationLevel('repeatable read')
    .setAccessMode('read only')
    .execute(async (tx) => {
      const jobTables = await tablesOfJobs(tx);
      for (const table of TABLES) {
        let rows = 0;
        await writer.put('T', JSON.stringify(table));
        await sql`
          declare dumped no scroll cursor for select row_to_json(t)::text as row from ${sql.table(table)} t ${rowFilter(table, jobTables)}
        `.execute(tx);
        for (;;) {
          const batch = await sql<{ row: string }>`fetch ${sql.lit(ROWS_FETCHED)} from dumped`.execute(tx);
          // A json column keeps its whitespace. Line breaks inside strings are escaped, so replacing raw ones is safe.
          for (const { row } of batch.rows) await writer.put('R', row.replaceAll('\n', ' '));
          rows += batch.rows.length;
          if (batch.rows.length < ROWS_FETCHED) break;
          onTable(table, rows);
        }
        await sql`close dumped`.execute(tx);
        onTable(table, rows);
        total += rows;
      }
      return neededObjects(tx);
    });
  // Sequences ignore snapshots. Reading them after the rows ensures that they are past every exported id.
  for (const { name, value } of await sequences(db)) if (value !== null) await writer.put('S', JSON.stringify({ name, value }));
  return { rows: total, needed };
}

/** Loads the rows of an export into freshly migrated tables, in one transaction. */
export async function loadTables(db: Database, lines: AsyncIterable<DumpLine>, onTable: OnTable): Promise<number> {
  // No retry on failure, because the lines can be read only once.
  return db.transaction().execute(async (tx) => {
    const known = new Set((await sequences(tx)).map(({ name }) => name));
    const tables = await tablesOf(tx);
    let table = '';
    let rows: string[] = [];
    let length = 0;
    let ofTable = 0;
    let total = 0;
    const flush = async (): Promise<void> => {
      if (rows.length > 0) await insert(tx, table, rows.splice(0));
      length = 0;
      if (table !== '') onTable(table, ofTable);
    };
    for await (const { kind, json } of lines) {
      if (kind === 'R') {
        rows.push(json);
        length += json.length;
        ofTable += 1;
        total += 1;
        if (rows.length === MAX_BATCH_ROWS || length >= MAX_BATCH_CHARACTERS) await flush();
      } else if (kind === 'T') {
        await flush();
        table = tableOf(json, tables);
        ofTable = 0;
        await sql`delete from ${sql.table(table)}`.execute(tx);
      } else if (kind === 'S') {
        const { name, value } = parseLine(SequenceLine, json);
        if (known.has(name)) await sql`select setval(${name}::regclass, ${value}::bigint)`.execute(tx);
      }
    }
    await flush();
    return total;
  });
}

function tableOf(json: string, tables: ReadonlySet<string>): string {
  const table = parseLine(z.string(), json);
  if (tables.has(table)) return table;
  throw new GridError('BAD_EXPORT', `the export has an unknown table ${json}`);
}

async function insert(tx: Queryable, table: string, rows: readonly string[]): Promise<void> {
  await sql`
    insert into ${sql.table(table)} overriding system value
    select * from json_populate_recordset(null::${sql.table(table)}, ${`[${rows.join(',')}]`}::json)
  `.execute(tx);
}

/**
 * The tables that exist in the database. An export is loaded into the schema of its own version, which may have tables that were dropped
 * later.
 */
async function tablesOf(db: Database): Promise<ReadonlySet<string>> {
  const { rows } = await sql<{ name: string }>`
    select tablename as name from pg_tables where schemaname = 'public' and tablename not like 'mikro_orm_migrations%'
  `.execute(db);
  return new Set(rows.map(({ name }) => name));
}

async function sequences(db: Database): Promise<readonly { name: string; value: number | null }[]> {
  const { rows } = await sql<{ name: string; value: number | null }>`
    select sequencename as name, last_value as value from pg_sequences
    where schemaname = 'public' and sequencename not like 'mikro_orm_migrations%' order by sequencename
  `.execute(db);
  return rows;
}
