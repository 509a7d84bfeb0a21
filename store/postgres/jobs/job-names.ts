import { sql } from 'kysely';

import { words } from '../arrays.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

export async function jobNames(db: Database, ids: readonly string[], tenant: string | null): Promise<ReadonlyMap<string, string>> {
  const { rows } = await sql<{ id: string; name: string }>`
    select id, coalesce(outline ->> 'name', spec ->> 'name') as name from jobs
    where id = any(${words(ids.filter(isJobId))}::uuid[]) ${tenant === null ? sql`` : sql`and tenant = ${tenant}`}
  `.execute(db);
  return new Map(rows.map(({ id, name }) => [id, name]));
}
