import { open } from 'node:fs/promises';

import { type RawBuilder, sql } from 'kysely';
import { z } from 'zod';

import { PRIVATE_JOB_IDS } from '#contract/jobs/private-job.ts';
import { liftTimeLimits } from '#runtime/database/lift-time-limits.ts';
import { parseInt8 } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';

import { entities } from '../entities.ts';
import { SINGLE_USER_TIME } from '../objects.ts';
import { REFERENCED_OBJECTS } from '../postgres/objects.ts';
import type { Database, Queryable } from '../postgres/transaction.ts';
import type { DumpConnection } from './dump-connection.ts';
import { parseLine, type DumpLine, type DumpWriter } from './dump-file.ts';

/** Converts all tables and sequences to export lines and back. PostgreSQL itself formats and parses the rows, so no value is altered. */

/** The tables that a migration has dropped or renamed. The backup before an upgrade may find them. */
const FORMER_TABLES = ['events', 'shard_results', 'coordinators', 'cluster_entities', 'cluster_timers', 'copy_uses'];
const TABLES: readonly string[] = [...entities.map(({ meta }) => meta.tableName), ...FORMER_TABLES];
const MAX_BATCH_ROWS = 2_000;
/** A batch of rows is sent as one value. A longer row is sent alone. */
const MAX_BATCH_BYTES = 16 * 1024 ** 2;
const COMMA = Buffer.from(',');
const UNIQUE_VIOLATION = '23505';

const SequenceLine = z.strictObject({ name: z.string(), value: z.number().int().positive() });

export type OnTable = (table: string, rows: number) => void;

const IN_PRIVATE_ID_RANGE = sql`between ${sql.lit(PRIVATE_JOB_IDS[0])} and ${sql.lit(PRIVATE_JOB_IDS[1])}`;

/** Leaves out private jobs, which hold recordings and their transcripts, and end with their request. */
function rowFilter(table: string, jobTables: readonly string[]): RawBuilder<unknown> {
  if (table === 'jobs') return sql`where id not ${IN_PRIVATE_ID_RANGE}`;
  if (table === 'chunk_attempts') return sql`where chunk not in (select first_id from shard_chunks where job_id ${IN_PRIVATE_ID_RANGE})`;
  return jobTables.includes(table) ? sql`where (job_id ${IN_PRIVATE_ID_RANGE}) is not true` : sql``;
}

async function tablesWith(tx: Queryable, column: RawBuilder<unknown>): Promise<string[]> {
  const { rows } = await sql<{ name: string }>`
    select table_name as name from information_schema.columns where table_schema = current_schema() and ${column}
  `.execute(tx);
  return rows.map(({ name }) => name);
}

/** The objects that the exported rows refer to. Those of deployments' jobs are not lasting: work continues without them. */
function referencedObjects(): RawBuilder<unknown> {
  // These CTEs shadow the tables of the same names, which limits `REFERENCED_OBJECTS` to the exported jobs.
  const ofJobs = ['shard_attempts', 'shard_chunks', 'attempt_reports']
    .map((name) => sql.table(name))
    .map((table) => sql`${table} as (select * from ${table} where job_id in (select id from jobs))`);
  const referencedWith = (condition: RawBuilder<unknown>) => sql`
    with jobs as not materialized (select * from jobs where id not ${IN_PRIVATE_ID_RANGE} and ${condition}), ${sql.join(ofJobs)}
    select sha256 from (${REFERENCED_OBJECTS}) w
  `;
  return sql`
    select sha256, bool_or(is_lasting) as is_lasting from (
      select sha256, true as is_lasting from (${referencedWith(sql`deployment is null`)}) lasting
      union all select sha256, false from (${referencedWith(sql`deployment is not null`)}) transient
    ) w group by sha256
  `;
}

/** Writes the objects of the connection's snapshot into a new file (object-list.ts). Checkpoints are not required. */
export async function dumpObjectList(connection: DumpConnection, file: string, which: 'all' | 'referenced'): Promise<void> {
  await using list = await open(file, 'wx', 0o600);
  const query = sql`
    select sha256 || case when is_lasting and recorded_at <> ${sql.lit(SINGLE_USER_TIME)} then ' 1 ' else ' 0 ' end || size
    from objects ${which === 'all' ? sql`left join` : sql`join`} (${referencedObjects()}) w using (sha256) order by sha256 collate "C"
  `;
  await connection.copyOut(query, (bytes) => list.appendFile(bytes));
}

/** The grid's tables in the database's present schema, without those of other programs. */
export async function gridTables(db: Database): Promise<string[]> {
  const existing = await tablesOf(db);
  return TABLES.filter((table) => existing.has(table));
}

/** Writes the rows of the connection's snapshot, and returns their number. */
export async function dumpTables(
  connection: Pick<DumpConnection, 'db' | 'copyOut'>,
  writer: DumpWriter,
  onTable: OnTable,
): Promise<number> {
  let total = 0;
  const jobTables = await tablesWith(connection.db, sql`column_name = 'job_id'`);
  const jsonTables = await tablesWith(connection.db, sql`udt_name in ('json', '_json')`);
  for (const table of await gridTables(connection.db)) {
    let rows = 0;
    await writer.put('T', JSON.stringify(table));
    onTable(table, rows);
    // A json column keeps its whitespace. Line breaks inside strings are escaped, so replacing raw ones is safe.
    const json = sql`row_to_json(dumped)::text`;
    const line = jsonTables.includes(table) ? sql`replace(replace(${json}, chr(10), ' '), chr(13), ' ')` : json;
    const query = sql`select 'R ' || ${line} from ${sql.table(table)} dumped ${rowFilter(table, jobTables)}`;
    await connection.copyOut(query, async (bytes) => {
      rows += await writer.putBytes(bytes);
      onTable(table, rows);
    });
    total += rows;
  }
  // Sequences ignore snapshots. Reading them after the rows ensures that they are past every exported id.
  for (const { name, value } of await sequences(connection.db))
    if (value !== null) await writer.put('S', JSON.stringify({ name, value: parseInt8(value) }));
  return total;
}

/** Loads the rows of an export into freshly migrated tables, in one transaction. */
export async function loadTables(db: Database, batches: AsyncIterable<readonly DumpLine[]>, onTable: OnTable): Promise<number> {
  // No retry on failure, because the lines can be read only once.
  return db.transaction().execute(async (tx) => {
    await liftTimeLimits(tx);
    const resumptions: string[] = [];
    const total = await loadRows(tx, batches, onTable, resumptions);
    for (const resume of resumptions) await sql.raw(resume).execute(tx).catch(refuseDuplicates);
    return total;
  });
}

/** An index is built faster after its rows than with them. A trigger must not run, because the export has the rows that it writes. */
async function indexesAndTriggers(tx: Queryable, table: string): Promise<{ suspend: string; resume: string }[]> {
  const { rows } = await sql<{ suspend: string; resume: string }>`
    with loaded as (select quote_ident(${table})::regclass::oid)
    select format('drop index %s', indexrelid::regclass) as suspend, pg_get_indexdef(indexrelid) as resume
    from pg_index where indrelid in (table loaded) and indexrelid not in (select conindid from pg_constraint)
    union all select format('alter table %s drop constraint %I', conrelid::regclass, conname),
      format('alter table %s add constraint %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid))
    from pg_constraint where conrelid in (table loaded) and contype in ('p', 'u')
      and conindid not in (select conindid from pg_constraint where contype = 'f')
    union all select format('alter table %s disable trigger %I', tgrelid::regclass, tgname),
      format('alter table %s enable trigger %I', tgrelid::regclass, tgname)
    from pg_trigger where tgrelid in (table loaded) and not tgisinternal and tgenabled = 'O'
  `.execute(tx);
  return rows;
}

function refuseDuplicates(error: unknown): never {
  if (!(error instanceof Error && 'code' in error && error.code === UNIQUE_VIOLATION)) throw error;
  throw new GridError('BAD_EXPORT', `the export has a duplicate key: ${error.message}`, { fix: 'take another export', cause: error });
}

/** Adds the statements that restore indexes and triggers to `resumptions`. */
async function loadRows(
  tx: Database,
  batches: AsyncIterable<readonly DumpLine[]>,
  onTable: OnTable,
  resumptions: string[],
): Promise<number> {
  const known = new Set((await sequences(tx)).map(({ name }) => name));
  const tables = await tablesOf(tx);
  let table = '';
  const rows: Buffer[] = [];
  let length = 0;
  let ofTable = 0;
  let total = 0;
  let inserted = Promise.resolve();

  /** Waits for the previous batch, so that the server inserts one while the next is read. */
  async function flush(): Promise<void> {
    await inserted;
    if (rows.length > 0) inserted = insert(tx, table, rows.splice(0));
    // The next flush reports the error. Until then it must not be an unhandled rejection.
    inserted.catch(() => {});
    length = 0;
    if (table !== '') onTable(table, ofTable);
  }

  for await (const lines of batches) {
    for (const { kind, json } of lines) {
      if (kind === 'R') {
        if (rows.length === MAX_BATCH_ROWS || length + json.length > MAX_BATCH_BYTES) await flush();
        rows.push(json);
        length += json.length;
        ofTable += 1;
        total += 1;
      } else if (kind === 'T') {
        await flush();
        await inserted;
        table = tableOf(json, tables);
        ofTable = 0;
        await sql`delete from ${sql.table(table)}`.execute(tx);
        for (const { suspend, resume } of await indexesAndTriggers(tx, table)) {
          await sql.raw(suspend).execute(tx);
          resumptions.push(resume);
        }
      } else if (kind === 'S') {
        await inserted;
        const { name, value } = parseLine(SequenceLine, json);
        if (known.has(name)) await sql`select setval(${name}::regclass, ${value}::bigint)`.execute(tx);
      }
    }
  }
  await flush();
  await inserted;
  return total;
}

function tableOf(json: Buffer, tables: ReadonlySet<string>): string {
  const table = parseLine(z.string(), json);
  if (tables.has(table)) return table;
  throw new GridError('BAD_EXPORT', `the export has an unknown table ${JSON.stringify(table)}`);
}

async function insert(tx: Queryable, table: string, rows: readonly Buffer[]): Promise<void> {
  // A row may be larger than the heap. The binary form of a json parameter is its text.
  const array = Buffer.concat([Buffer.from('['), ...rows.flatMap((row) => [COMMA, row]).slice(1), Buffer.from(']')]);
  await sql`
    insert into ${sql.table(table)} overriding system value
    select * from json_populate_recordset(null::${sql.table(table)}, ${array}::json)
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

async function sequences(db: Database): Promise<readonly { name: string; value: string | null }[]> {
  const { rows } = await sql<{ name: string; value: string | null }>`
    select sequencename as name, last_value::text as value from pg_sequences
    where schemaname = 'public' and sequencename not like 'mikro_orm_migrations%' order by sequencename
  `.execute(db);
  return rows;
}
