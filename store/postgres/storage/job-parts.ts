import { type RawBuilder, sql } from 'kysely';

import { SERVER_JOB_MARK } from '#contract/jobs/private-job.ts';

import { chunkedAttempts } from '../shards/chunks.ts';

/** The hashes that stand as whole strings in a JSON column, and other strings of that length, which no tenant owns. */
export const hashesIn = (column: string): RawBuilder<unknown> =>
  sql`(select word from unnest(string_to_array(${sql.ref(column)}::text, '"')) word where length(word) = 64)`;

/** Like stored models, the replicas of model servers do not count as a tenant's storage. */
export const IS_NO_SERVER = sql`strpos(j.id::text, ${sql.lit(SERVER_JOB_MARK)}) <> 9`;

const OF_VOTE = sql`'outputs', case when bytes is null then sha256 end, octet_length(bytes)`;

/** What the job `j` stores, apart from checkpoints: rows of a `kind` with an object's `sha256`, or with `bytes` in the database. */
export const PARTS_OF_JOB = sql`lateral (
  select * from (
    select 'inputs', word, null::bigint from ${hashesIn('j.spec')} h
    union all select 'inputs', null, octet_length(j.spec::text)
    union all select 'inputs', case when bytes is null then sha256 end, octet_length(bytes) from appended_shards where job_id = j.id
    union all select 'inputs', b -> 'object' ->> 'sha256', null from appended_shards, json_array_elements(bundles) b where job_id = j.id
    union all select ${OF_VOTE} from shard_attempts where state = 'voted' and job_id = j.id
    union all select ${OF_VOTE} from (${chunkedAttempts(sql`d.state = 'voted' and c.job_id = j.id`)}) a
    union all select 'outputs', case when attachment_bytes is null then attachment_sha256 end, octet_length(attachment_bytes)
      from shard_attempts where state = 'voted' and attachment_sha256 is not null and job_id = j.id
    union all select 'outputs', json_array_elements_text(objects), null from reused_shards where job_id = j.id
    union all select 'outputs', null, octet_length(votes::text) from reused_shards where job_id = j.id
    union all select 'outputs', failed_files ->> 'sha256', null from attempt_reports where failed_files is not null and job_id = j.id
    union all select 'logs', null, octet_length(bytes) from attempt_logs where job_id = j.id
    union all select 'logs', null, pg_column_size(record) from attempt_reports where record is not null and job_id = j.id
  ) p (kind, sha256, bytes) where ${IS_NO_SERVER} offset 0
)`;

/** The size with which the object `p` counts for a tenant. Null if it is not the tenant's. */
export const sizeFor = (tenant: RawBuilder<unknown>): RawBuilder<unknown> => sql`(
  select w.size from object_owners w where w.sha256 = p.sha256 and w.tenant = ${tenant}
)`;

/**
 * The value of `jobs.counted` for the job `j`. `inputs`, `outputs` and `logs` are its bytes in the database, and `outputObjects` those of its
 * stored outputs. `total` has all its objects besides, except models and environments.
 */
export const COUNT_OF_JOB = sql`(
  select jsonb_strip_nulls(jsonb_build_object(
    'inputs', coalesce(sum(bytes) filter (where kind = 'inputs'), 0), 'outputs', coalesce(sum(bytes) filter (where kind = 'outputs'), 0),
    'logs', coalesce(sum(bytes) filter (where kind = 'logs'), 0), 'outputObjects', coalesce(sum(size) filter (where kind = 'outputs'), 0),
    'total', coalesce(sum(bytes), 0) + coalesce(sum(size), 0),
    'name', j.spec ->> 'name', 'schedule', j.spec -> 'schedule' ->> 'name', 'project', j.spec -> 'project' ->> 'id'
  )) from (
    select min(kind) as kind, sum(bytes) as bytes, case when sha256 not in (
      select sha256 from stored_models union all select built -> 'archive' ->> 'sha256' from environments e
      where e.tenant = j.tenant and built is not null
    ) then ${sizeFor(sql`j.tenant`)} end as size
    from ${PARTS_OF_JOB} p group by sha256, case when sha256 is null then kind end
  ) p
)`;
