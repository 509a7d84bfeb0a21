import { sql } from 'kysely';

import type { TenantMethods } from '../tenant-policy.ts';
import { PERSON } from './claims/hold-quotas.ts';
import { type Database, inTransaction } from './transaction.ts';

export function handOverMethods(db: Database): Pick<TenantMethods, 'handOver'> {
  return {
    handOver: ({ tenant, from, to, keyId }) =>
      inTransaction(db, async (tx) => {
        const jobs = await sql`
          update jobs set submitted_by = ${to}, submitted_key = case when submitted_key is not null then ${keyId} end
          where id in (
            select id from jobs where tenant = ${tenant} and ${PERSON} = ${from} and spec ->> 'continue' is distinct from 'true'
            order by id for no key update
          ) returning 1
        `.execute(tx);
        const batches = await sql`
          update batches set owner = ${to}, api_key = case when open then ${keyId} else api_key end
          where tenant = ${tenant} and owner = ${from} returning 1
        `.execute(tx);
        const files = await sql`update api_files set owner = ${to} where tenant = ${tenant} and owner = ${from} returning 1`.execute(tx);
        await sql`
          with moved as (delete from object_owners where tenant = ${`${tenant}/${from}`} returning sha256, size)
          insert into object_owners (sha256, tenant, size) select sha256, ${`${tenant}/${to}`}, size from moved on conflict do nothing
        `.execute(tx);
        const open = await sql<{ id: string }>`
          select id from jobs where tenant = ${tenant} and submitted_by = ${to} and finished_at is null
        `.execute(tx);
        return { jobs: jobs.rows.length, batches: batches.rows.length, files: files.rows.length, openJobs: open.rows.map(({ id }) => id) };
      }),
  };
}
