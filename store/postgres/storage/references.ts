import { type RawBuilder, sql } from 'kysely';

import { READY_SHARDS } from '../rows.ts';

/**
 * Finds what refers to one object, without reading the grid's history. PostgreSQL maintains the indexes that it uses from the rows
 * themselves, so no bookkeeping can make it miss a reference. It agrees with `REFERENCED_OBJECTS`, which lists all references.
 */

/** Whether the job `j` is unfinished, or is an interactive session whose last checkpoint is a workspace or stands for its result. */
export const KEEPS_CHECKPOINTS = sql`(j.spec->'workspace' is not null or
  (j.state <> 'done' and (j.state not in ('failed', 'cancelled') or j.spec->'publish' is not null)))`;

/** The objects of all checkpoints, with the parts of workspaces. */
export const CHECKPOINT_OBJECTS = sql`(
  select job_id, sha256 from checkpoints
  union all select job_id, part->>'sha256' from checkpoints, jsonb_array_elements(parts) part
)`;

/**
 * The strings in the spec of the job `j`. If its upload is unfinished, they include only the inputs that its tenant owns, so that the job
 * neither keeps nor releases another tenant's object, and an input that never arrived is not missed.
 */
export const SPEC_WORDS = sql`unnest(case when ${READY_SHARDS} is null then string_to_array(j.spec::text, '"') else
  string_to_array(replace(j.spec::text, j.spec ->> 'shards', ''), '"') || array(
    select sha256 from unnest(string_to_array(j.spec ->> 'shards', '"')) sha256 join object_owners w using (sha256)
    where length(sha256) = 64 and w.tenant = j.tenant
  ) end)`;

/**
 * Anything in a spec that looks like a hash counts as a reference, so new kinds of inputs are safe without a change here. Most hashes are
 * whole JSON strings and skip the regular expression, which is many times slower.
 */
export const specObjects = (where: RawBuilder<unknown>) => sql`
  select unnest(case when length(word) = 64 then array[word] else array(select (regexp_matches(word, '[0-9a-f]{64}', 'g'))[1]) end) as sha256
  from jobs j cross join lateral ${SPEC_WORDS} word where length(word) >= 64 and ${where}
`;

/** The objects of everything but jobs' rows and chunk lists. These tables do not grow with the work that the grid has done. */
export const OTHER_OBJECTS = sql`
  select c.sha256 from ${CHECKPOINT_OBJECTS} c where (select ${KEEPS_CHECKPOINTS} from jobs j where j.id = c.job_id)
  union all select sha256 from stored_models
  union all select chunks from stored_models
  union all select range_table from stored_models where range_table is not null
  union all select unnest(array[adapter->>'sha256', adapter->>'chunks']) from stored_models where adapter is not null
  union all select unnest(array[projector->>'sha256', projector->>'chunks']) from stored_models where projector is not null
  union all select (regexp_matches(versions::text, '[0-9a-f]{64}', 'g'))[1] from deployments
  union all select (regexp_matches(steps::text, '[0-9a-f]{64}', 'g'))[1] from schedules
  union all select (regexp_matches(server ->> 'spec', '[0-9a-f]{64}', 'g'))[1] from model_servers
  union all select sha256 from api_files
  union all select object from batches b, lateral (select object from batch_results where batch = b.id offset 0) r where b.open and object is not null
  union all select pending_update #>> '{package,sha256}' from devices where pending_update is not null and state <> 'revoked'
  union all select built->'archive'->>'sha256' from environments where built is not null
`;

/** As the SQL function `object_keys`. Two objects with one key would keep each other, which takes 2⁶⁰ tries to arrange for a given one. */
const KEY = sql`array[('x' || left(o.sha256, 15))::bit(60)::bigint]`;

/**
 * The ids of the jobs that have the object `o` as an input, where the specs of uncounted jobs are left out. Each `offset 0` makes the planner
 * start from the index of objects.
 */
export const JOBS_WITH_INPUT = sql`(
  select id from (select id, tenant, upload, spec from jobs where counted is not null and object_keys(spec::text) @> ${KEY} offset 0) j
  where case when ${READY_SHARDS} is null or exists (select from object_owners w where (w.sha256, w.tenant) = (o.sha256, j.tenant) offset 0)
    then true else strpos(replace(j.spec::text, j.spec ->> 'shards', ''), o.sha256) > 0 end
  union all (
    select job_id from appended_shards where (bytes is null or bundles is not null)
      and object_keys(case when bytes is null then sha256 else '' end || coalesce(bundles::text, '')) @> ${KEY} offset 0
  )
)`;

/** The attachments of votes that are objects in the store. */
export const ATTACHED_OBJECTS = sql`(
  select job_id, attachment_sha256 as sha256 from shard_attempts
  where state = 'voted' and attachment_sha256 is not null and attachment_bytes is null
)`;

/** These also name deleted jobs whose rows are not cleared yet. */
const JOBS_WITH_OWN_OUTPUT = sql`(
  select job_id as id from shard_attempts where state = 'voted' and bytes is null and sha256 = o.sha256
  union all select job_id from ${ATTACHED_OBJECTS} t where t.sha256 = o.sha256
  union all select (select job_id from shard_chunks where first_id = chunk)
  from (select chunk from chunk_attempts where state = 'voted' and bytes is null and chunk_keys(sha256s) @> ${KEY} offset 0) d
  union all select job_id from attempt_reports where failed_files is not null and failed_files ->> 'sha256' = o.sha256
)`;
const JOBS_WITH_REUSED_OUTPUT = sql`(select job_id as id from reused_shards where object_keys(objects::text) @> ${KEY} offset 0)`;
export const JOBS_WITH_OUTPUT = sql`(${JOBS_WITH_OWN_OUTPUT} union all ${JOBS_WITH_REUSED_OUTPUT})`;

/** Whether one of these jobs exists, and as `j` meets the condition. */
export function anyJob(ids: RawBuilder<unknown>, condition = sql`true`): RawBuilder<unknown> {
  return sql`exists (select from ${ids} r where (select ${condition} from jobs j where j.id = r.id) offset 0)`;
}

/** The rows of `objects` that meet the condition, as `o`, and to which nothing refers. A preview ignores the rows of deleted jobs. */
export function unreferenced(condition: RawBuilder<unknown>, isPreview = false): RawBuilder<unknown> {
  const isOutput = isPreview ? anyJob(JOBS_WITH_OWN_OUTPUT) : sql`exists (select from ${JOBS_WITH_OWN_OUTPUT} r offset 0)`;
  return sql`(
    select sha256, (select size from objects where sha256 = o.sha256) as size from (
      select sha256 from objects o where ${condition} except (${specObjects(sql`j.counted is null`)} union all ${OTHER_OBJECTS}) offset 0
    ) o
    where not ${isOutput} and not ${anyJob(JOBS_WITH_INPUT)}
      and not ${anyJob(JOBS_WITH_REUSED_OUTPUT)} and not exists (select from chunk_lists where list = o.sha256 offset 0)
  )`;
}

/** Small tables would otherwise be scanned, with a call of an index's function for each row and object. */
export const USE_INDEXES = sql`select set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)`;
