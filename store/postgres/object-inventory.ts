import { sql } from 'kysely';

import type { ObjectRef } from '#contract/primitives.ts';

import type { ObjectInventoryMethods } from '../object-inventory.ts';
import { APPENDED_OBJECTS } from './shards/appended-shards.ts';
import { chunkedAttempts } from './shards/chunks.ts';
import { REFERENCED_OBJECTS } from './objects.ts';
import { ATTACHED_OBJECTS, CHECKPOINT_OBJECTS, SPEC_WORDS } from './storage/references.ts';
import { REUSED_OBJECTS } from './shards/reused-shards.ts';
import type { Database } from './transaction.ts';

/** Pairs of an object's hash and a description of what refers to it, such as `job ID`. */
const REFERRERS = sql`
  select word as sha256, 'job ' || id as name from jobs j cross join lateral ${SPEC_WORDS} word where length(word) = 64
  union all select sha256, 'job ' || job_id from shard_attempts where state = 'voted' and bytes is null
  union all select sha256, 'job ' || job_id from (${chunkedAttempts(sql`d.state = 'voted' and d.bytes is null`)}) a
  union all select sha256, 'job ' || job_id from ${ATTACHED_OBJECTS} t
  union all select sha256, 'job ' || job_id from (${REUSED_OBJECTS}) r
  union all select sha256, 'job ' || job_id from (${APPENDED_OBJECTS}) i
  union all select sha256, 'job ' || job_id from ${CHECKPOINT_OBJECTS} c
  union all select failed_files->>'sha256', 'job ' || job_id from attempt_reports where failed_files is not null
  union all select unnest(array[sha256, chunks, range_table, adapter->>'sha256', adapter->>'chunks', projector->>'sha256', projector->>'chunks']),
    'model ' || name from stored_models
  union all select (regexp_matches(versions::text, '[0-9a-f]{64}', 'g'))[1], 'deployment ' || name from deployments
  union all select (regexp_matches(steps::text, '[0-9a-f]{64}', 'g'))[1], 'schedule ' || name from schedules
  union all select (regexp_matches(server ->> 'spec', '[0-9a-f]{64}', 'g'))[1], 'model ' || name from model_servers
  union all select sha256, 'file ' || id from api_files
  union all select object, 'batch ' || batch from batch_results where object is not null
  union all select pending_update #>> '{package,sha256}', 'update of ' || name from devices where pending_update is not null
  union all select list, 'chunk list of ' || sha256 from chunk_lists
  union all select built->'archive'->>'sha256', 'environment ' || id from environments where built is not null
`;

export function objectInventoryMethods(db: Database): ObjectInventoryMethods {
  return {
    async recordedObjects(after, limit) {
      const { rows } =
        await sql<ObjectRef>`select sha256, size from objects where sha256 > ${after} order by sha256 limit ${limit}`.execute(db);
      return rows;
    },
    async objectUsers(hashes) {
      const { rows } = await sql<{ sha256: string; names: string[] }>`
        with wanted as materialized (select distinct sha256 from (${REFERENCED_OBJECTS}) w where sha256 = any(${[...hashes]}::text[]))
        select w.sha256, array_remove(array_agg(distinct u.name), null) as names
        from wanted w left join (${REFERRERS}) u on u.sha256 = w.sha256 group by w.sha256
      `.execute(db);
      return new Map(rows.map(({ sha256, names }) => [sha256, names.toSorted()]));
    },
  };
}
