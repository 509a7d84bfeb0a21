import { sql } from 'kysely';

import { isServerJob } from '#contract/jobs/private-job.ts';

import type { UnfinishedJob } from '../../open-work.ts';
import type { JobRow } from '../../rows.ts';
import { storableWarning } from '../../rules/storable-text.ts';
import type { Store } from '../../store.ts';
import { strings } from '../arrays.ts';
import { isJobId, JOB_COLUMNS, type JobRecord, jobRow } from '../rows.ts';
import type { Database } from '../transaction.ts';

export async function findJob(db: Database, id: string): Promise<JobRow | null> {
  if (!isJobId(id)) return null;
  const { rows } = await sql<JobRecord>`select ${JOB_COLUMNS} from jobs j where j.id = ${id}`.execute(db);
  return rows[0] ? jobRow(rows[0]) : null;
}

type Methods = Pick<Store, 'findJob' | 'jobNames' | 'unfinishedJobs' | 'saveWarnings' | 'markEntered' | 'addCalledModels'>;

/** The reads and writes of a job's own row that need no epoch. */
export function jobRowMethods(db: Database): Methods {
  return {
    findJob: (id) => findJob(db, id),
    async jobNames(ids, tenant) {
      // With a condition on the tenant, the planner may read all its jobs.
      const { rows } = await sql<{ id: string; name: string; tenant: string }>`
        select id, tenant, coalesce(outline ->> 'name', spec ->> 'name') as name from jobs
        where id = any(${strings(ids.filter(isJobId))}::uuid[])
      `.execute(db);
      const visible = rows.filter((job) => tenant === null || (job.tenant === tenant && !isServerJob(job.id)));
      return new Map(visible.map(({ id, name }) => [id, name]));
    },
    async unfinishedJobs(partitions) {
      const { rows } = await sql<UnfinishedJob>`
        select id, partition, state, priority from jobs
        where state in ('queued', 'running', 'paused', 'sealing') and partition = any(${[...partitions]}::int[])
        order by submitted_at, id
      `.execute(db);
      return rows;
    },
    async saveWarnings(job, warnings) {
      if (!isJobId(job)) return;
      const json = JSON.stringify(warnings.map(storableWarning));
      await sql`update jobs set warnings = nullif(${json}::jsonb, '[]') where id = ${job}`.execute(db);
    },
    async addCalledModels(job, models) {
      const added = sql`${JSON.stringify(models)}::jsonb`;
      await sql`
        update jobs set called_models = (select jsonb_agg(distinct one) from jsonb_array_elements(coalesce(called_models, '[]') || ${added}) one)
        where id = ${job} and not coalesce(called_models, '[]') @> ${added}`.execute(db);
    },
    async markEntered(job, mark) {
      await sql`update jobs set entered = coalesce(entered, '[]') || ${JSON.stringify([mark])}::jsonb where id = ${job}`.execute(db);
    },
  };
}
