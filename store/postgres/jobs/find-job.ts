import { sql } from 'kysely';

import type { JobRow } from '../../rows.ts';
import { isJobId, JOB_COLUMNS, type JobRecord, jobRow } from '../rows.ts';
import type { Database } from '../transaction.ts';

export async function findJob(db: Database, id: string): Promise<JobRow | null> {
  if (!isJobId(id)) return null;
  const { rows } = await sql<JobRecord>`select ${JOB_COLUMNS} from jobs j where j.id = ${id}`.execute(db);
  return rows[0] ? jobRow(rows[0]) : null;
}
