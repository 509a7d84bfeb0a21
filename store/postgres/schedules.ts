import { sql } from 'kysely';

import type { ScheduleMethods, ScheduleRow, ScheduleStep } from '../schedules/schedules.ts';
import { insertNotices } from './notices.ts';
import { type Database, inTransaction } from './transaction.ts';

export function scheduleMethods(db: Database): ScheduleMethods {
  return {
    saveSchedule: (row, { steps, notice }) =>
      inTransaction(db, async (tx) => {
        const { id, tenant, name, revision } = row;
        const body = sql`${JSON.stringify(row)}::json`;
        const given = sql`${steps ? JSON.stringify(steps) : null}::json`;
        const create = sql`insert into schedules values (${id}, ${tenant}, ${name}, 1, ${body}, ${given}) on conflict do nothing`;
        const change = sql`update schedules set revision = ${revision}, body = ${body}, steps = coalesce(${given}, steps) where id = ${id} and revision = ${revision - 1}`;
        const { rows } = await sql`${revision === 1 ? create : change} returning id`.execute(tx);
        if (rows.length === 1 && notice) tx.send(insertNotices({ ...notice, tenant, name }, row.targets));
        return rows.length === 1;
      }),
    async listSchedules({ tenant = null, dueAt }) {
      const isDue = sql`body ->> 'state' = 'starting' or body ->> 'needsTrim' = 'true'
        or (body ->> 'nextAt')::bigint <= ${dueAt} or revoked_at is not null or expires_at <= ${dueAt}`;
      const { rows } = await sql<{ body: ScheduleRow }>`
        select body from schedules s left join api_keys k on k.id = body -> 'key' ->> 'id'
        where s.tenant = coalesce(${tenant}, s.tenant) ${dueAt === undefined ? sql`` : sql`and body ->> 'state' <> 'stopped' and (${isDue})`}
        order by s.tenant collate "C", s.name collate "C"
      `.execute(db);
      return rows.map(({ body }) => body);
    },
    async scheduleSteps({ id, revision }) {
      const query = sql<{ steps: ScheduleStep[] }>`select steps from schedules where id = ${id} and revision = ${revision}`;
      return (await query.execute(db)).rows[0]?.steps ?? null;
    },
    deleteSchedule: async (tenant, name) =>
      (await sql`delete from schedules where tenant = ${tenant} and name = ${name} returning id`.execute(db)).rows.length === 1,
  };
}
