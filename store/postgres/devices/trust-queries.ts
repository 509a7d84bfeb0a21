import { sql } from 'kysely';

import type { AuditRow, ReputationRow } from '../../rows.ts';
import { type AuditedCompletion, type DifferingVotes, MAX_SCANNED_VOTES, type TrustQueries } from '../../trust-queries.ts';
import { chunkedAttempts, chunkedShards, MAX_CHUNK_SHARDS } from '../shards/chunks.ts';
import type { Database } from '../transaction.ts';

export function trustQueries(db: Database): TrustQueries {
  return {
    /** The worst first. `a / (a + b)` is the probability that the device's results are right. */
    async listReputations(apps, limit) {
      const { rows } = await sql<ReputationRow & { total: number; quarantines: number }>`
        select app, device, a, b, results, strikes, quarantine, updated_at as "updatedAt",
          count(*) over ()::int as total, count(quarantine) over ()::int as quarantines
        from device_reputation where ${apps === null ? sql`true` : sql`app = any(${apps}::text[])`}
        order by quarantine is null, strikes desc, a / (a + b), device collate "C", app collate "C" limit ${limit}
      `.execute(db);
      const { total = 0, quarantines = 0 } = rows[0] ?? {};
      return { rows: rows.map(({ total: _total, quarantines: _quarantines, ...row }) => row), total, quarantines };
    },

    async listDifferingVotes(jobs, limit) {
      // `c` is a row that consecutive shards share, `d` one device's attempts on them, and `i` a shard's offset in it.
      const inDifferingChunks = sql`c.job_id = j.id and d.state = 'voted'
        and exists (select from chunk_attempts other where other.chunk = d.chunk and other.sha256s <> d.sha256s)`;
      const inChunk = sql`c.job_id = f.id and c.first_index between f.shard_index - ${MAX_CHUNK_SHARDS}::int and f.shard_index
        and c.first_index + i = f.shard_index`;
      const { rows } = await sql<DifferingVotes>`
        with scanned as (
          select j.id, j.place, v.* from unnest(${jobs}::uuid[]) with ordinality j (id, place)
          cross join lateral (
            (select shard_index, device, sha256 from shard_attempts where job_id = j.id and state = 'voted'
              order by shard_index limit ${MAX_SCANNED_VOTES})
            union all select shard_index, device, sha256 from (${chunkedAttempts(inDifferingChunks)}) chunked
          ) v
          limit ${MAX_SCANNED_VOTES}
        ), differing as (
          select id, place, shard_index, json_agg(json_build_object('device', device, 'output', sha256) order by device collate "C") as votes
          from scanned group by id, place, shard_index having min(sha256) <> max(sha256) order by place, shard_index limit ${limit}
        )
        select f.id as job, f.shard_index as index, f.votes, (
          select output_sha256 from job_shards where job_id = f.id and shard_index = f.shard_index
          union all select output_sha256 from (${chunkedShards(inChunk)}) chunked
        ) as accepted
        from differing f order by f.place, f.shard_index
      `.execute(db);
      return rows;
    },

    async listShardAudits(jobs, limit) {
      const { rows } = await sql<AuditRow>`
        select job_id as job, shard_index as index, reason, opened_at as "openedAt", wrong from audits
        where job_id = any(${jobs}::uuid[]) order by opened_at desc, shard_index, id desc limit ${limit}
      `.execute(db);
      return rows;
    },

    async listAuditedCompletions(tenant, limit) {
      const { rows } = await sql<AuditedCompletion>`
        select id, model_name as "modelName", device, finding from answers
        where finding is not null ${tenant === null ? sql`` : sql`and tenant = ${tenant}`} order by at desc, id limit ${limit}
      `.execute(db);
      return rows;
    },
  };
}
