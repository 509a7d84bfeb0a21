import { sql } from 'kysely';

import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { maxErrorOf } from '#contract/jobs/spec/trust.ts';
import { keepingClosed } from '#contract/jobs/open-job.ts';

import { programOf } from '../../program.ts';
import { commandHashOf } from '../../reused-shards.ts';
import { insertShards } from './create-job.ts';
import { inEpoch } from '../hold-epochs.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

/**
 * Replaces the spec of a queued job once its dependencies are resolved, and creates its shards again if `each` had left their number open.
 * No other transaction locks the shards of a queued job, so the job's row may be locked before them.
 */
export async function resolveSpec(db: Database, id: string, epoch: number, resolved: JobSpec): Promise<boolean> {
  if (!isJobId(id)) return false;
  return inEpoch(db, id, epoch, async (tx) => {
    const { rows } = await sql<{ has_each: boolean; count: number | null }>`
      select spec -> 'shards' -> 'each' is not null as has_each, (spec -> 'shards' ->> 'count')::int as count
      from jobs where id = ${id} and state = 'queued' for no key update
    `.execute(tx);
    const [stored] = rows;
    if (stored === undefined) return false;
    // A client may have closed a job with appended shards meanwhile. Its final `count` must stay.
    const spec = stored.count === null ? resolved : keepingClosed({ ...resolved, shards: { count: stored.count } }, resolved);
    await sql`
      update jobs set spec = ${JSON.stringify(spec)}::json, command_hash = ${commandHashOf(spec)}, outline = null,
        app = ${maxErrorOf(spec) === null ? null : programOf(spec).sha256}
      where id = ${id}
    `.execute(tx);
    if (!stored.has_each || 'each' in spec.shards) return true;
    await sql`with unbegun as (delete from unbegun_shards where job_id = ${id}) delete from job_shards where job_id = ${id}`.execute(tx);
    await insertShards(tx, { id, spec });
    return true;
  });
}
