import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { sha256Hex } from '#runtime/identity/digest.ts';
import type { SqlClient } from '#runtime/database/sql-client.ts';

/**
 * Gives an idle grid a year of history, by repeating the rows of a finished job. A repetition has its own ids, times and stored outputs,
 * whose content is a short text. Its signatures are the original's, so they do not verify.
 */

const DAY_MS = 86_400_000;
const OLDEST_MS = 365 * DAY_MS;
/** The history ends so long ago that its unused objects can be swept. */
const NEWEST_MS = 3 * DAY_MS;
/** The text of a repeated output is a job's id and a hash. */
const OUTPUT_BYTES = 36 + 64;

const rehashed = (hex: string): string => `sha256((r.job || ${hex})::bytea)`;
const IS_STORED = 'in (select sha256 from stored)';

/** How the value `v` of a column changes in the repetition `r`, by the column's name. The original row is `t`. */
const CHANGES: readonly (readonly [columns: RegExp, value: (v: string) => string])[] = [
  [/\.job_id$|^jobs\.id$/, () => 'r.job'],
  [/^audit_events\.target$/, () => 'r.job::text'],
  [/^audit_events\.request_id$/, () => 'gen_random_uuid()::text'],
  [/^jobs\.partition$/, () => 'get_byte(sha256(r.job::text::bytea), 0)'],
  [/\.(first_id|shard_id|chunk)$|^job_shards\.id$/, (v) => `${v} + r.shards`],
  [/\.(seq|signature_seq|attempt)$/, (v) => `${v} + r.fences`],
  [/[._]at$/, (v) => `${v} - r.age`],
  [/^manifest_log\.position$/, () => 'r.n + (select max(position) from manifest_log)'],
  [/^manifest_log\.leaf$/, () => 'sha256(r.job::text::bytea)'],
  [/[._]sha256$/, (v) => `case when ${v} ${IS_STORED} then encode(${rehashed(v)}, 'hex') else ${v} end`],
  [/^(objects|object_owners)\.size$/, () => String(OUTPUT_BYTES)],
  [
    /^chunk_attempts\.sha256s$/,
    (v) => `case when t.bytes is null then (
      select string_agg(${rehashed(`encode(substr(${v}, i, 32), 'hex')`)}, '' order by i) from generate_series(1, length(${v}), 32) i
    ) else ${v} end`,
  ],
];
/** The grid fills these when it counts the new rows. */
const COUNTS = ['counted', 'counted_as', 'needs_count', 'is_held'];

async function repeatRows(db: SqlClient, table: string, condition: string): Promise<void> {
  const columns = await db.query<{ name: string }>(
    `select attname as name from pg_attribute where attrelid = '${table}'::regclass and attnum > 0 and not attisdropped and attidentity = ''`,
  );
  const names = columns.map(({ name }) => name).filter((name) => !COUNTS.includes(name));
  const values = names.map((name) => CHANGES.find(([which]) => which.test(`${table}.${name}`))?.[1](`t."${name}"`) ?? `t."${name}"`);
  await db.query(`
    with t as materialized (select * from ${table} where ${condition})
    insert into ${table} ("${names.join('", "')}") select ${values.join(', ')} from repetitions r, lateral (table t offset 0) t
  `);
}

/** Adds `count` repetitions of a job. `data` is the grid's data folder. */
export async function repeatJob(db: SqlClient, data: string, job: string, count: number): Promise<void> {
  const ofJob = `job_id = '${job}'`;
  const ofChunks = `chunk in (select first_id from shard_chunks where ${ofJob})`;
  await db.query(`
    begin;
    create temp table stored on commit drop as select output_sha256 as sha256 from job_shards where ${ofJob}
      union select sha256 from shard_attempts where ${ofJob}
      union select encode(substr(sha256s, i, 32), 'hex') from chunk_attempts, generate_series(1, length(sha256s), 32) i where ${ofChunks}
      intersect select sha256 from objects;
    delete from stored where sha256 is null or sha256 not in (select sha256 from objects);
    create temp table repetitions on commit drop as
      with fences as (
        select min(low) as low, max(high) - min(low) + 1 as width
        from (select seq, seq from shard_attempts where ${ofJob} union all select seq, seq + shards * attempts from shard_chunks where ${ofJob}) f (low, high)
      ), free as materialized (select setval('attempt_fence', nextval('attempt_fence') + width * (${count} + 1)) as high from fences)
      select n, gen_random_uuid() as job, high - n * width - low as fences,
        nextval('shard_ids') - (select first_id from unbegun_shards where ${ofJob}) as shards,
        ${OLDEST_MS} - ${OLDEST_MS - NEWEST_MS} * n::bigint / ${count} as age
      from fences, free, generate_series(1, ${count}) n
  `);
  const signatures = `select signature_seq from shard_attempts where ${ofJob} union select signature_seq from chunk_attempts where ${ofChunks}`;
  await repeatRows(db, 'jobs', `id = '${job}'`);
  await repeatRows(db, 'vote_signatures', `seq in (${signatures})`);
  await repeatRows(db, 'chunk_attempts', ofChunks);
  await repeatRows(db, 'audit_events', `target = '${job}'`);
  for (const table of ['objects', 'object_owners']) await repeatRows(db, table, `sha256 ${IS_STORED}`);
  const tables = 'unbegun_shards job_shards shard_attempts shard_chunks attempt_reports attempt_logs manifests manifest_log';
  for (const table of tables.split(' ')) await repeatRows(db, table, ofJob);
  await db.query(`
    insert into usage_entries (at, device, job_id, shards, used_ms)
    select (select finished_at from jobs where id = r.job), device, r.job, n.shards, 1000 * n.shards
    from repetitions r, (select device, count(*) as shards from attempt_reports where ${ofJob} group by device) n
  `);
  for (const { text } of await db.query<{ text: string }>('select job || sha256 as text from repetitions, stored')) {
    const sha256 = sha256Hex(Buffer.from(text));
    writeFileSync(path.join(data, 'objects', 'sha256', sha256.slice(0, 2), sha256.slice(2)), text);
  }
  await db.query('commit');
}

/** Adds signed completions of a tenant's key, with their usage. */
export async function addCompletions(
  db: SqlClient,
  of: Readonly<Record<'tenant' | 'key' | 'device', string>>,
  count: number,
): Promise<void> {
  const { tenant, key, device } = of;
  await db.query(`
    with made as materialized (
      select 'chatcmpl-' || gen_random_uuid() as id, ${Date.now() - OLDEST_MS} + ${OLDEST_MS - NEWEST_MS} * n::bigint / ${count} as at
      from generate_series(1, ${count}) n
    ), signed as (
      insert into answers (id, tenant, model_name, device, public_key, statement, signature, at)
      select id, '${tenant}', 'tiny', '${device}', md5(id), repeat(md5(id), 20), repeat(md5(id), 4), at from made
    ), used as (
      insert into usage (id, tenant, api_key, model, device, requests, prompt_tokens, completion_tokens, outcome, at)
      select id, '${tenant}', '${key}', 'tiny', '${device}', 1, 20, 32, 'stop', at from made
    )
    insert into usage_entries (at, device, tenant, api_key, model, requests, prompt_tokens, completion_tokens)
    select at, '${device}', '${tenant}', '${key}', 'tiny', 1, 20, 32 from made
  `);
}
