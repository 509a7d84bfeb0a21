import { sql } from 'kysely';

import type { EnvironmentMethods, EnvironmentRow } from '../environments.ts';
import type { Database } from './transaction.ts';

const COLUMNS = sql`id, tenant, name, platform, build, built, builder, created_at as "createdAt", used_at as "usedAt"`;

export function environmentMethods(db: Database): EnvironmentMethods {
  return {
    async claimEnvironment({ id, tenant, name, platform, build }, at) {
      const { rows } = await sql<EnvironmentRow>`
        insert into environments (id, tenant, name, platform, build, created_at, used_at)
        values (${id}, ${tenant}, ${name}, ${platform}, ${build}, ${at}, ${at})
        on conflict (id) do update set used_at = greatest(environments.used_at, excluded.used_at)
        returning ${COLUMNS}
      `.execute(db);
      if (!rows[0]) throw new Error('internal error: PostgreSQL returned no row for the new environment');
      return rows[0];
    },
    async completeEnvironment(id, build, built, builder) {
      await sql`
        update environments set built = ${JSON.stringify(built)}::jsonb, builder = ${builder} where id = ${id} and build = ${build}
      `.execute(db);
    },
    async findEnvironment(id) {
      const { rows } = await sql<EnvironmentRow>`select ${COLUMNS} from environments where id = ${id}`.execute(db);
      return rows[0] ?? null;
    },
    async listEnvironments(tenant) {
      const { rows } = await sql<EnvironmentRow>`
        select ${COLUMNS} from environments where ${tenant}::text is null or tenant = ${tenant} order by used_at desc, id
      `.execute(db);
      return rows;
    },
    async deleteEnvironment(id, build) {
      await sql`delete from environments where id = ${id} and build = ${build}`.execute(db);
    },
    async pruneEnvironments(before, dryRun, { tenant = null, except = [] } = {}, kept = []) {
      const unused = sql`from environments where used_at < ${before} and id <> all(${[...kept]}::text[])
        and tenant = coalesce(${tenant}::text, tenant) and tenant <> all(${[...except]}::text[])`;
      const { rows } = await (dryRun ? sql`select id ${unused}` : sql`delete ${unused} returning id`).execute(db);
      return rows.length;
    },
  };
}
