import { type RawBuilder, sql } from 'kysely';

import { SKIPPED } from '#contract/jobs/needs.ts';
import { isPrivateJob, isServerJob } from '#contract/jobs/private-job.ts';

import { interruptionsField } from '../job-tally.ts';
import type { NoticeMethods, NoticeRow, StoredTarget } from '../notices.ts';
import { storableText } from '../rules/storable-text.ts';
import { interruptionsJson } from './jobs/interruptions.ts';
import type { Database } from './transaction.ts';

const COLUMNS = sql`id, tenant, type, job, name, reason, warning, schedule, at, target, attempts, next_at as "nextAt", error`;

export const targetsJson = (targets: readonly StoredTarget[] = []) => sql`${targets.length === 0 ? null : JSON.stringify(targets)}::jsonb`;

/** Inserts one notice for each distinct recipient of the event and of its tenant. `event` selects at most one row. */
function insertFor(event: RawBuilder<unknown>): RawBuilder<unknown> {
  // A recipient with `on: 'end'` gets every event. The others get none for a job that is done or cancelled.
  return sql`
    insert into notices (id, tenant, type, job, name, reason, at, target, attempts, next_at, warning, schedule)
    select distinct on (target ->> 'digest') gen_random_uuid(), e.tenant, e.type, e.job, e.name, e.reason, e.at, target, 0, e.at,
      e.warning, e.schedule
    from (${event}) e (tenant, type, job, name, reason, at, notify, warning, schedule) left join tenants t on t.name = e.tenant,
      jsonb_array_elements(coalesce(e.notify, '[]') || coalesce(t.notify, '[]')) target
    where target ->> 'on' = 'end' or e.type not in ('job.done', 'job.cancelled')
  `;
}

/** Inserts the notices for a job that has just ended. The coordinator's own jobs and skipped steps get none. */
export function notifyOfJob(job: string): RawBuilder<unknown> {
  return insertFor(sql`
    select tenant, 'job.' || state, id, spec ->> 'name', reason, finished_at, notify, (
      select string_agg(w ->> 'text', chr(10) order by n) from jsonb_array_elements(warnings) with ordinality e (w, n) where w -> 'isNote' is null
    ), spec -> 'schedule' ->> 'name' from jobs
    where id = ${job}::uuid and not ${isPrivateJob(job) || isServerJob(job)}::boolean and deployment is null and spec -> 'build' is null
      and reason is distinct from ${SKIPPED}
  `);
}

/** Inserts the notices for an event of a schedule. */
export function insertNotices(event: Pick<NoticeRow, 'tenant' | 'type' | 'name' | 'reason' | 'at'>, targets: readonly StoredTarget[]) {
  const { tenant, type, name, reason, at } = event;
  const why = reason && storableText(reason);
  return insertFor(
    sql`select ${tenant}::text, ${type}::text, null::uuid, ${name}::text, ${why}::text, ${at}::bigint, ${targetsJson(targets)}, null, null`,
  );
}

export function noticeMethods(db: Database): NoticeMethods {
  return {
    async claimNotice(at, until, skipped) {
      const { rows } = await sql<NoticeRow>`
        update notices set attempts = attempts + 1, next_at = ${until} where id = (
          select id from notices where next_at <= ${at} and tenant || ' ' || (target ->> 'to') <> all(${[...skipped]}::text[])
          order by next_at limit 1 for update skip locked
        ) returning ${COLUMNS}, ${interruptionsJson(sql`notices.job`)} as interruptions
      `.execute(db);
      return rows.map(({ interruptions, ...row }) => ({ ...row, ...interruptionsField(interruptions) }))[0] ?? null;
    },
    async settleNotice({ id, attempts, nextAt, error }) {
      await sql`
        update notices set next_at = ${nextAt}, error = ${error && storableText(error)}
        where id = ${id} and (${error === null}::boolean or (attempts = ${attempts} and next_at is not null))
      `.execute(db);
    },
    async listNotices({ tenant, job, limit }) {
      const { rows } = await sql<NoticeRow>`
        select ${COLUMNS} from notices where ${tenant === undefined ? sql`true` : sql`tenant = ${tenant}`}
          and ${job === undefined ? sql`true` : sql`job = ${job}`} order by at desc, target ->> 'to' collate "C", id limit ${limit}
      `.execute(db);
      return rows;
    },
    async pruneNotices(before) {
      await sql`
        delete from notices n where next_at is null and (at < ${before} or (job is not null and not exists (select from jobs where id = n.job)))
      `.execute(db);
    },
  };
}
