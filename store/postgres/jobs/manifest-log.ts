import { sql } from 'kysely';

import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

export async function manifestLog(db: Database, from: number, to?: number): Promise<readonly Uint8Array[]> {
  const before = to === undefined ? sql`` : sql`and position < ${to}`;
  const { rows } = await sql<{ leaf: Uint8Array }>`
    select leaf from manifest_log where position >= ${from} ${before} order by position
  `.execute(db);
  return rows.map(({ leaf }) => new Uint8Array(leaf));
}

export async function logPosition(db: Database, job: string): Promise<number | null> {
  if (!isJobId(job)) return null;
  const { rows } = await sql<{ position: number }>`select position from manifest_log where job_id = ${job}`.execute(db);
  return rows[0]?.position ?? null;
}
