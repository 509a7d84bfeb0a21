import { type RawBuilder, sql } from 'kysely';

import type { DataScope } from '#contract/agent/erasure-link.ts';
import type { ErasureReason } from '#contract/api/erasures.ts';

import { erasedEvent } from '../../erasure-events.ts';
import { eraseOrderOf, type ErasureFilter, type ErasureMethods, type ErasureRow } from '../../erasures.ts';
import { storableText } from '../../rules/storable-text.ts';
import { insertAuditEvents } from '../access-log.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

/**
 * The statement that orders the erasure of jobs. A confirmation from before a job's submission belongs to an earlier job of the same id.
 *
 * @param jobs a query with the columns `id`, `tenant` and `submitted_at`
 */
export function orderErasures(jobs: RawBuilder<unknown>, reason: ErasureReason, at: number): RawBuilder<unknown> {
  return sql`
    with chosen as materialized (${jobs}),
      ordered as (
        insert into erasures (id, tenant, reason, ordered_at) select id::text, tenant, ${reason}, ${at}::bigint from chosen
        on conflict (id) do update set tenant = excluded.tenant, reason = excluded.reason, ordered_at = excluded.ordered_at
      )
    insert into erasure_devices as d (erasure, device)
    select j.id::text, held.device from chosen j cross join lateral (
      select a.device from job_shards s join shard_attempts a on a.shard_id = s.id where s.job_id = j.id
      union
      select a.device from shard_chunks c join chunk_attempts a on a.chunk = c.first_id where c.job_id = j.id
      union
      select device from seeded_jobs where job_id = j.id
    ) held
    on conflict (erasure, device) do update set confirmed_at = null
    where d.confirmed_at < (select submitted_at from chosen where id::text = d.erasure)
  `;
}

/** Orders the erasure of a job that has just ended, if its tenant has `eraseAfterJob`. */
export function eraseAfterJob(job: string, at: number): RawBuilder<unknown> {
  const chosen = sql`
    select j.id, j.tenant, j.submitted_at from jobs j join tenants t on t.name = j.tenant where j.id = ${job}::uuid and t.erase_after_job
  `;
  return orderErasures(chosen, 'job-ended', at);
}

export function erasureMethods(db: Database): ErasureMethods {
  return {
    async orderJobErasure(job, at) {
      if (!isJobId(job)) return;
      const chosen = sql`select id, tenant, submitted_at from jobs where id = ${job}::uuid and finished_at is not null for key share`;
      await orderErasures(chosen, 'requested', at).execute(db);
    },
    /** Records that the device fetches the job's data for its peers, and so must erase it too. False if the job has ended. */
    async noteSeed(job, device) {
      // The lock makes the end of the job wait, so its erasure finds the row.
      const { rows } = await sql`
        with open as materialized (select id from jobs where id = ${job}::uuid and finished_at is null for share),
          noted as (insert into seeded_jobs (job_id, device) select id, ${device} from open on conflict do nothing)
        select from open
      `.execute(db);
      return rows.length === 1;
    },
    async orderScopeErasure({ id, scope }, device, at) {
      await sql`
        with ordered as (
          insert into erasures (id, tenant, reason, scope, ordered_at)
          values (${id}, ${storableText(scope.tenant)}, 'left-pool', ${JSON.stringify(scope)}::json, ${at})
          on conflict do nothing returning id
        )
        insert into erasure_devices (erasure, device) select id, ${device} from ordered
      `.execute(db);
    },
    async openErasures(devices, limit) {
      const { rows } = await sql<{ device: string; id: string; scope: DataScope | null }>`
        select device, id, scope from (
          select d.device, e.id, e.scope, row_number() over (partition by d.device order by e.ordered_at, e.id collate "C") as nth
          from erasure_devices d join erasures e on e.id = d.erasure
          where d.confirmed_at is null and d.device = any(${[...devices]}::text[])
        ) numbered where nth <= ${limit} order by nth
      `.execute(db);
      const byDevice = Map.groupBy(rows, ({ device }) => device);
      return new Map(Array.from(byDevice, ([device, own]) => [device, own.map(({ id, scope }) => eraseOrderOf(id, scope))]));
    },
    async confirmErasures(device, ids, at) {
      const { rows: changed } = await sql<{ erasure: string }>`
        update erasure_devices set confirmed_at = ${at}
        where device = ${device} and erasure = any(${ids.map(storableText)}::text[]) and confirmed_at is null returning erasure
      `.execute(db);
      // This runs after the commit, so that of two devices that confirm at the same time at least one sees both confirmations.
      const { rows: complete } = await sql<Omit<ErasureRow, 'open'>>`
        select id, tenant, reason, ordered_at as "orderedAt", (select count(*)::int from erasure_devices where erasure = e.id) as confirmed
        from erasures e where id = any(${changed.map(({ erasure }) => erasure)}::text[])
          and not exists (select from erasure_devices where erasure = e.id and confirmed_at is null)
      `.execute(db);
      if (complete.length > 0) await insertAuditEvents(complete.map((one) => erasedEvent(one, at))).execute(db);
    },
    listErasures: (filter) => listErasures(db, filter),
    async erasureConfirmations(id) {
      const { rows } = await sql<{ device: string; confirmed_at: number }>`
        select device, confirmed_at from erasure_devices where erasure = ${id} and confirmed_at is not null
      `.execute(db);
      return new Map(rows.map(({ device, confirmed_at: at }) => [device, at]));
    },
    async pruneErasures(before) {
      await sql`
        with gone as (
          delete from erasures e where ordered_at < ${before} and not exists (
            select from erasure_devices d join devices on devices.id = d.device
            where d.erasure = e.id and d.confirmed_at is null and devices.state <> 'revoked' and not devices.retired
          ) returning id
        )
        delete from erasure_devices d using gone where d.erasure = gone.id
      `.execute(db);
    },
  };
}

async function listErasures(db: Database, { id, tenant, device, open, limit }: ErasureFilter): Promise<ErasureRow[]> {
  const ofDevices = [...(device === undefined ? [] : [sql`device = ${device}`]), ...(open === true ? [sql`confirmed_at is null`] : [])];
  const conditions = [
    sql`true`,
    ...(id === undefined ? [] : [sql`id = ${id}`]),
    ...(tenant === undefined ? [] : [sql`tenant = ${tenant}`]),
    ...(ofDevices.length === 0 ? [] : [sql`id in (select erasure from erasure_devices where ${sql.join(ofDevices, sql` and `)})`]),
  ];
  const { rows } = await sql<ErasureRow>`
    select e.id, e.tenant, e.reason, e.ordered_at as "orderedAt", d.confirmed, d.open
    from (select * from erasures where ${sql.join(conditions, sql` and `)} order by ordered_at desc, id collate "C" limit ${limit}) e
    cross join lateral (
      select count(confirmed_at)::int as confirmed,
        coalesce(array_agg(device order by device collate "C") filter (where confirmed_at is null), '{}') as open
      from erasure_devices where erasure = e.id
    ) d
    order by e.ordered_at desc, e.id collate "C"
  `.execute(db);
  return rows;
}
