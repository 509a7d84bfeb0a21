import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { sql } from 'kysely';

import { readDeviceHistory, readUsageTotals } from '#actors/history/read-usage.ts';
import { DAY_MS, USAGE_GROUPINGS, type UsageTotalsQuery } from '#contract/api/usage-totals.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import type { Database } from '#store/postgres/transaction.ts';
import type { Store } from '#store/store.ts';

import { type Benchmark, type Findings, median, rounded } from './benchmark.ts';

const DEVICES = 1_000;
const TENANTS = 10;
const KEYS = 100;
const POOLS = 20;
const DAYS = 365;
/** The year begins and ends inside a month, so that 30 days are read from the rows of days. */
const FROM = Date.UTC(2026, 0, 16);
const TO = FROM + DAYS * DAY_MS;
const ROUNDS = 3;
const quiet = { info: () => undefined, warn: () => undefined, error: () => undefined };

export const usage: Benchmark = {
  about: 'reports on a year of usage of 1,000 devices, beside a sum over the same usage without the totals',
  async run({ quick, note }) {
    const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-bench-'));
    const server = await openDatabase({ dataFolder: folder, url: undefined, log: quiet });
    try {
      const orm = await openOrm({ url: server.url, entities, migrations, log: quiet });
      try {
        await migrate(orm);
        const db = orm.em.fork().getKysely<unknown>();
        const store = createPostgresStore(orm);
        const jobsPerDay = quick ? 1 : 3;
        note(`recording ${DAYS} days on which each of ${DEVICES} devices runs ${jobsPerDay} of the jobs of ${KEYS} keys`);
        await recordYear(db, store, jobsPerDay);
        return await measure(db, store, DAYS * DEVICES * jobsPerDay);
      } finally {
        await orm.close(true);
      }
    } finally {
      await server.close();
      await rm(folder, { recursive: true });
    }
  },
};

/** Writes the entries that commits would, each of one shard and one core-hour, and lets the store sum them. */
async function recordYear(db: Database, store: Store, jobsPerDay: number): Promise<void> {
  await sql`
    insert into devices (id, name, public_key, state, state_at, enrolled_at, enrolled_with, principal, trusted, pools)
    select md5(n::text), 'desk-' || n, 'key-' || n, 'present', 0, 0, '', '', false, jsonb_build_array('pool-' || n % ${POOLS})
    from generate_series(1, ${DEVICES}::int) n
  `.execute(db);
  await sql`
    insert into jobs (id, partition, tenant, submitted_by, spec, priority, state, epoch, submitted_at)
    select md5(n::text)::uuid, 0, 'tenant-' || n % ${TENANTS}, 'key-' || n, '{"name": "bench"}', 0, 'done', 1, 0
    from generate_series(0, ${KEYS - 1}::int) n
  `.execute(db);
  const daysAtOnce = 10;
  for (let first = 0; first < DAYS; first += daysAtOnce) {
    await sql`
      insert into usage_entries (at, device, job_id, shards, used_ms)
      select ${FROM}::bigint + day * ${DAY_MS}::bigint, md5(device::text), md5(((device + day * 7 + nth * 31) % ${KEYS})::text)::uuid, 1, 3600000
      from generate_series(${first}::int, ${Math.min(DAYS, first + daysAtOnce) - 1}::int) day,
        generate_series(1, ${DEVICES}::int) device, generate_series(1, ${jobsPerDay}::int) nth
    `.execute(db);
    await store.sumUsage();
  }
  await sql`vacuum analyze`.execute(db);
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const start = performance.now();
    await work();
    times.push(performance.now() - start);
  }
  return rounded(median(times));
}

async function measure(db: Database, store: Store, coreHours: number): Promise<Findings> {
  const report = (query: Partial<UsageTotalsQuery>, expected: number): Promise<number> =>
    timed(async () => {
      const { total } = await readUsageTotals(store, { by: 'tenant', from: FROM, to: TO, ...query }, TO);
      if (total.coreHours !== expected) throw new Error(`the report has ${total.coreHours} core-hours instead of ${expected}`);
    });
  const reports: Record<string, number> = {};
  for (const by of USAGE_GROUPINGS) reports[`year_by_${by}_ms`] = await report({ by }, coreHours);
  reports['year_of_one_device_by_day_ms'] = await report({ by: 'day', device: 'desk-1' }, coreHours / DEVICES);
  reports['device_history_ms'] = await timed(() => readDeviceHistory(store, 'desk-1', { offset: 0, limit: 50 }, true));
  const plain = await timed(() =>
    sql`
      select device, sum(shards), sum(core_seconds), sum(gpu_seconds), sum(lost_core_seconds), sum(lost_gpu_seconds), sum(requests),
        sum(prompt_tokens), sum(completion_tokens)
      from device_work where day >= ${FROM} and day < ${TO} group by device
    `.execute(db),
  );
  const { rows } = await sql<{ bytes: number }>`
    select pg_total_relation_size('usage_totals') + pg_total_relation_size('device_work') as bytes
  `.execute(db);
  return {
    figures: { ...reports, plain_sum_by_device_ms: plain, tables_mib: rounded((rows[0]?.bytes ?? 0) / 1024 ** 2) },
    ratios: { year_by_device_to_plain_sum: rounded((reports['year_by_device_ms'] ?? 0) / plain) },
    targets: Object.fromEntries(Object.keys(reports).map((name) => [name, { atMost: 1_000 }])),
    absent: {},
  };
}
