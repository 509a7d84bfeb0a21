import { type RawBuilder, sql } from 'kysely';

import { LINK_SESSION, personName } from '#contract/api/person.ts';
import { PRIVATE_JOB_IDS } from '#contract/jobs/private-job.ts';

import type { DeletionPreview, OldJobs } from '../../retention.ts';
import { cancelOnAbort } from '../cancel-on-abort.ts';
import { type Database, inTransaction } from '../transaction.ts';
import { COUNT_OF_JOB, hashesIn, IS_NO_SERVER, PARTS_OF_JOB } from './job-parts.ts';
import { anyJob, CHECKPOINT_OBJECTS, JOBS_WITH_INPUT, JOBS_WITH_OUTPUT, specObjects, USE_INDEXES } from './references.ts';
import { tenantsIn } from './tenants-in.ts';

/** Which finished jobs can be deleted, and what that frees. */

/** The states of unfinished jobs, as in the predicate of the index `jobs_open`. */
const UNFINISHED = sql`('queued', 'running', 'paused', 'sealing')`;

/** The jobs that unfinished jobs need, as text, each with the job that refers to it. */
export const JOB_DEPENDENCIES = sql`
  select needed, j.id as by from jobs j, json_array_elements_text(j.spec -> 'needs') needed where j.state in ${UNFINISHED}
  union all
  select j.spec -> 'shards' ->> 'outputsOf', j.id from jobs j
  where j.state in ${UNFINISHED} and j.spec -> 'shards' ->> 'outputsOf' is not null
  union all
  select source, j.id from jobs j, json_array_elements_text(j.spec -> 'from') source
  where j.state in ${UNFINISHED} and j.spec -> 'received' is null
`;
const IS_NOT_NEEDED = sql`not exists (select from needs n where n.needed = j.id::text)`;
/** It needs `JOB_DEPENDENCIES` as `needs`. A retry depends on the job whose results it has inherited. */
export const HAS_NO_DEPENDENTS = sql`${IS_NOT_NEEDED} and not exists (select from jobs r where r.retry_of = j.id offset 0)`;

/** The condition on the job `j`. */
export function isOld({ finishedBefore, request, ...scope }: OldJobs): RawBuilder<unknown> {
  const by = request?.by;
  const isOfUsers = sql`and j.deployment is null and ${IS_NO_SERVER} and j.id not between ${PRIVATE_JOB_IDS[0]}::uuid and ${PRIVATE_JOB_IDS[1]}::uuid`;
  return sql`(
    j.tenant = any(${tenantsIn('jobs', scope)}) and j.finished_at < ${finishedBefore} and j.state not in ${UNFINISHED}
    ${request === undefined ? sql`` : isOfUsers}
    ${by === undefined ? sql`` : sql`and j.submitted_by in (${by}, ${personName(by)}, ${by + LINK_SESSION})`}
  )`;
}

/** It counts an object if nothing that stays has it. It reads the shards only of jobs that may have stored outputs. */
export function previewDeletion(db: Database, which: OldJobs, signal?: AbortSignal): Promise<DeletionPreview> {
  const stays = sql`j.id not in (select id from chosen)`;
  // As for quotas, what another tenant has makes no difference.
  const isSeen = which.tenant === undefined ? sql`true` : sql`j.tenant = ${which.tenant}`;
  const ofTenant = (table: string) => sql`${sql.table(table)} j where ${isSeen}`;
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const preview = sql<DeletionPreview>`
      with recursive needs as materialized (${JOB_DEPENDENCIES}),
        old as materialized (select id, retry_of, finished_at, ${IS_NOT_NEEDED} as is_free from jobs j where ${isOld(which)}),
        kept (id, retry_of) as (
          select id, retry_of from old j
          where not is_free or exists (select from jobs r where r.retry_of = j.id and r.id not in (select id from old) offset 0)
          union select old.id, old.retry_of from old join kept on kept.retry_of = old.id
        ),
        chosen as materialized (select id from old except select id from kept),
        files as materialized (
          select sha256 from (
            select word as sha256 from chosen join jobs j using (id), lateral ${hashesIn('j.spec')} h
            union all select sha256 from (
              select j.* from chosen join jobs j using (id) where counted ->> 'outputObjects' is distinct from '0' offset 0
            ) j, ${PARTS_OF_JOB} p
          ) named where ltrim(sha256, '0123456789abcdef') = ''
          except (${specObjects(sql`j.counted is null and ${stays} and ${isSeen}`)} union all select sha256 from stored_models
            union all select built -> 'archive' ->> 'sha256' from ${ofTenant('environments')}
            union all select word from (select steps from ${ofTenant('schedules')}) s, lateral ${hashesIn('s.steps')} h)
        )
      select count(*) as jobs, (
        coalesce(sum((c ->> 'inputs')::bigint + (c ->> 'outputs')::bigint + (c ->> 'logs')::bigint), 0) + (
          select coalesce(sum((select max(j.size) from ${ofTenant('object_owners')} and j.sha256 = o.sha256)), 0) from files o
          where not ${anyJob(JOBS_WITH_INPUT, sql`${stays} and ${isSeen}`)} and not ${anyJob(JOBS_WITH_OUTPUT, sql`${stays} and ${isSeen}`)}
        ) + (
          select coalesce(sum((select size from objects where sha256 = saved.sha256)), 0) from (
            select sha256 from ${CHECKPOINT_OBJECTS} c group by sha256 having bool_and(job_id in (select id from chosen))
          ) saved
        )
      )::bigint as bytes, (
        select coalesce(json_agg(json_build_object('name', spec ->> 'name', 'tenant', tenant, 'submittedBy', submitted_by) order by finished_at desc), '[]')
        from jobs where id in (select id from old where id in (select id from chosen) order by finished_at desc limit 5)
      ) as latest
      from (select coalesce(counted, ${COUNT_OF_JOB}) as c from chosen join jobs j using (id) offset 0) counts
    `;
    return (await cancelOnAbort(db, tx, signal, () => preview.execute(tx))).rows[0] ?? { jobs: 0, bytes: 0, latest: [] };
  });
}
