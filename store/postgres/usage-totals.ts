import { sql, type RawBuilder } from 'kysely';

import { DAY_MS, dayStart, type Prices } from '#contract/api/usage-totals.ts';
import { PRIVATE_JOB_IDS } from '#contract/jobs/private-job.ts';

import { storableText } from '../rules/storable-text.ts';
import { AMOUNTS, type DeviceWorkRow, QUEUED_MS, type TotalsQuery, type TotalsRow, type UsageTotalsMethods } from '../usage-totals.ts';
import { ADVISORY_LOCKS } from './advisory-locks.ts';
import { chunkedAttempts } from './shards/chunks.ts';
import { type Database, inTransaction, type Tx } from './transaction.ts';

const forEachAmount = (part: (column: RawBuilder<unknown>, field: RawBuilder<unknown>) => RawBuilder<unknown>): RawBuilder<unknown> =>
  sql.join(AMOUNTS.map((name) => part(sql.id(name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)), sql.id(name))));
const COLUMNS = forEachAmount((column) => column);
const SUMS = forEachAmount((column, field) => sql`sum(${column}) as ${field}`);
const ADD_AMOUNTS = forEachAmount((column) => sql`${column} = t.${column} + excluded.${column}`);
const DAY = sql.lit(DAY_MS);
/** One row for each pool of a device, or one with the empty name if it has none. */
const POOL_NAMES = sql`jsonb_array_elements_text(case when pools -> 0 is null or pools = 'null' then '[""]' else pools end)`;
const JOB_ATTRIBUTES = sql`
  select id, tenant, submitted_by, coalesce((spec #>> '{resources,cores}')::float8, 1) as cores,
    coalesce((spec #>> '{resources,gpu,count}')::float8, 0) as gpus
  from jobs
`;
/** An upgrade can leave more entries than one statement could sum within its time limit. */
const MAX_ENTRIES = 10_000;

export function usageTotalsMethods(db: Database): UsageTotalsMethods {
  return {
    async sumUsage() {
      while (await inTransaction(db, sumEntries));
    },
    usageTotals: (query) => usageTotals(db, query),
    async deviceWork(device, { tenant, offset, limit }) {
      const { rows } = await sql<DeviceWorkRow>`
        select last_at as "lastAt", tenant, key_name as key, job, model, ${forEachAmount((column, field) => sql`${column} as ${field}`)}
        from device_work where device = ${storableText(device)} ${equals('tenant', tenant)}
        order by day desc, last_at desc, job collate "C", model collate "C", tenant collate "C", key_name collate "C"
        offset ${offset} limit ${limit}
      `.execute(db);
      return rows;
    },
    async pruneDeviceWork(before) {
      await sql`delete from device_work where day < ${before}`.execute(db);
    },
    async prices() {
      const { rows } = await sql<{ prices: Prices }>`select prices from usage_prices`.execute(db);
      return rows[0]?.prices ?? null;
    },
    async setPrices(prices, changed) {
      if (prices === null) return void (await sql`delete from usage_prices`.execute(db));
      await sql`
        insert into usage_prices (id, prices) values (1, ${JSON.stringify(prices)}::jsonb)
        on conflict (id) do update set prices = usage_prices.prices || ${JSON.stringify(prices, changed && [...changed])}::jsonb
      `.execute(db);
      if (changed) await sql`delete from usage_prices where not jsonb_path_exists(prices, '$.* ? (@ > 0)')`.execute(db);
    },
  };
}

/**
 * Moves the oldest entries into the totals, and returns whether more may be left. It reads the entries' jobs, so the transaction that deletes
 * a job must sum all entries first. The lock makes concurrent callers take turns, so none returns while another's sums are uncommitted.
 */
export async function sumEntries(tx: Tx): Promise<boolean> {
  tx.send(sql`select pg_advisory_xact_lock(${sql.lit(ADVISORY_LOCKS.usageTotals)}, 0)`);
  const { rows } = await sql<{ count: number }>`
    with taken as (delete from usage_entries where id = any(array(select id from usage_entries order by id limit ${MAX_ENTRIES})) returning *),
    entries as materialized (
      select at - at % ${DAY} as day, max(at) as last_at, device, job_id, tenant, api_key, model, sum(shards) as shards,
        sum(used_ms) / 1000 as used, sum(lost_ms) / 1000 as lost, sum(requests) as requests, sum(prompt_tokens) as prompt_tokens,
        sum(completion_tokens) as completion_tokens
      from taken group by 1, device, job_id, tenant, api_key, model
    ),
    owners as materialized (${JOB_ATTRIBUTES} where id = any(array(select job_id from entries))),
    work as materialized (
      select e.day, e.last_at, coalesce(e.device, '') as device, d.pools, coalesce(j.tenant, e.tenant) as tenant,
        coalesce(j.submitted_by, k.name, e.api_key) as key_name, coalesce(e.job_id::text, '') as job, coalesce(e.model, '') as model,
        e.shards, coalesce(e.used * j.cores, 0) as core_seconds, coalesce(e.used * j.gpus, 0) as gpu_seconds,
        coalesce(e.lost * j.cores, 0) as lost_core_seconds, coalesce(e.lost * j.gpus, 0) as lost_gpu_seconds,
        e.requests, e.prompt_tokens, e.completion_tokens
      from entries e left join owners j on j.id = e.job_id left join api_keys k on k.id = e.api_key left join devices d on d.id = e.device
      where coalesce(j.tenant, e.tenant) is not null
    ),
    of_devices as (
      insert into device_work as t (device, day, tenant, key_name, job, model, last_at, ${COLUMNS})
      select device, day, tenant, key_name, job, model, max(last_at), ${SUMS} from work where device <> ''
      group by device, day, tenant, key_name, job, model
      on conflict (device, day, tenant, key_name, job, model) do update set last_at = greatest(t.last_at, excluded.last_at), ${ADD_AMOUNTS}
    ),
    totals as (
      insert into usage_totals as t (dimension, step, start, tenant, name, ${COLUMNS})
      select dimension, step, start, tenant, name, ${SUMS} from work
        cross join lateral (
          values ('day', day), ('month', extract(epoch from date_trunc('month', to_timestamp(day / 1000) at time zone 'UTC'))::bigint * 1000)
        ) steps (step, start)
        cross join lateral (
          values ('key', key_name), ('device', device)
          union all select 'pool', ${POOL_NAMES}
        ) names (dimension, name)
      group by dimension, step, start, tenant, name
      on conflict (dimension, step, start, tenant, name) do update set ${ADD_AMOUNTS}
    )
    select count(*)::int from taken
  `.execute(tx);
  return rows[0]?.count === MAX_ENTRIES;
}

async function usageTotals(
  db: Database,
  { dimension, name, tenant, from, to, groupBy, runningAt }: TotalsQuery,
): Promise<readonly TotalsRow[]> {
  const parts = stepsOf(from, to, !groupBy.includes('day')).map(
    ([step, start, end]) => sql`
      select tenant, name, start as day, ${COLUMNS} from usage_totals
      where dimension = ${dimension} and step = ${step} and start >= ${start} and start < ${end} ${equals('tenant', tenant)} ${equals('name', name)}
    `,
  );
  if (runningAt !== undefined && runningAt >= from && runningAt < to)
    parts.push(sql`select * from (${runningWork(dimension, runningAt)}) r where true ${equals('tenant', tenant)} ${equals('name', name)}`);
  const groups = groupBy.map((field) => sql.id(field));
  const { rows } = await sql<TotalsRow>`
    select ${sql.join([...groups, SUMS])} from (${sql.join(parts, sql` union all `)}) totals
    group by ${groups.length === 0 ? sql`()` : sql.join(groups)} having count(*) > 0
  `.execute(db);
  return rows;
}

/** The usage so far of running attempts, as rows like those of the totals, with the amounts in the order of `AMOUNTS`. */
function runningWork(dimension: TotalsQuery['dimension'], at: number): RawBuilder<unknown> {
  const time = sql`job_id, device, greatest(0, coalesce(suspended_at, ${at}::bigint) - leased_at - coalesce(suspended_ms, 0)) as ms`;
  const hasStarted = sql`(not queued or leased_at <= ${at - QUEUED_MS}::bigint)`;
  const name = { key: sql`j.submitted_by`, device: sql`r.device`, pool: POOL_NAMES }[dimension];
  return sql`
    with running as (
      select job_id, device, sum(ms)::float8 / 1000 as seconds from (
        select ${time} from shard_attempts where state = 'leased' and ${hasStarted}
        union all select ${time} from (${chunkedAttempts(sql`d.state = 'leased' and ${hasStarted}`)}) chunked
      ) a where job_id not between ${PRIVATE_JOB_IDS[0]}::uuid and ${PRIVATE_JOB_IDS[1]}::uuid group by job_id, device
    ),
    owners as materialized (${JOB_ATTRIBUTES} where id in (select job_id from running))
    select j.tenant, ${name} as name, ${dayStart(at)}::bigint as day, 0, seconds * j.cores, seconds * j.gpus, 0, 0, 0, 0, 0
    from running r join owners j on j.id = r.job_id left join devices d on d.id = r.device
  `;
}

/** Covers a period with its whole months, and the days before and after them. */
function stepsOf(from: number, to: number, mayUseMonths: boolean): (readonly ['day' | 'month', number, number])[] {
  const monthOf = (time: number, later = 0): number => Date.UTC(new Date(time).getUTCFullYear(), new Date(time).getUTCMonth() + later);
  const first = monthOf(from - 1, 1);
  const last = monthOf(to);
  if (!mayUseMonths || first >= last) return [['day', from, to]];
  return [
    ['day', from, first],
    ['month', first, last],
    ['day', last, to],
  ];
}

function equals(column: string, value: string | undefined): RawBuilder<unknown> {
  return value === undefined ? sql`` : sql`and ${sql.id(column)} = ${storableText(value)}`;
}
