import { sql } from 'kysely';

import { type ReusedShard, type ReusedVote, type ReuseMethods, storedOutputsOf } from '../../reused-shards.ts';
import { acceptInherited } from '../jobs/create-job.ts';
import { copyRecords } from '../jobs/watch-records.ts';
import { inEpoch } from '../hold-epochs.ts';
import { inRange } from '../in-range.ts';
import { isJobId, submittedBy } from '../rows.ts';
import type { Database, Tx } from '../transaction.ts';

const SHARDS_PER_INSERT = 1_000;

type StoredVote = Omit<ReusedVote, 'bytes' | 'attachmentBytes'> & { readonly bytes: string | null; readonly attachmentBytes?: string };

const toBase64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
const fromBase64 = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'base64'));

/** The outputs that existing jobs have reused. */
export const REUSED_OBJECTS = sql`
  select json_array_elements_text(r.objects) as sha256, r.job_id from reused_shards r join jobs j on j.id = r.job_id
`;

export function reuseMethods(db: Database): ReuseMethods {
  return {
    async finishedJobsOf({ tenant, name }, command, limit) {
      const { rows } = await sql<{ id: string }>`
        select id from jobs j where tenant = ${tenant} and command_hash = ${command} and state in ('done', 'failed', 'cancelled')
          and (${submittedBy(name)} or exists (select from tenants where name = ${tenant} and share_work))
        order by submitted_at desc, id desc limit ${limit}
      `.execute(db);
      return rows.map(({ id }) => id);
    },
    reuseShards: (id, epoch, spec, shards) =>
      inEpoch(db, id, epoch, async (tx) => {
        // No other transaction locks the pending shards of a queued job, so the job's row may be locked before them.
        const { rows } = await sql`
          update jobs set spec = ${JSON.stringify(spec)}::json, outline = null
          where id = ${id} and state = 'queued' and spec -> 'reusedShards' is null returning id
        `.execute(tx);
        if (rows.length === 0) return false;
        await acceptInherited(tx, id, shards);
        copyRecords(tx, id, shards);
        for (let n = 0; n < shards.length; n += SHARDS_PER_INSERT) await insertVotes(tx, id, shards.slice(n, n + SHARDS_PER_INSERT));
        return true;
      }),
    async reusedVotes(job, range) {
      if (!isJobId(job)) return [];
      const { rows } = await sql<{ votes: string }>`
        select votes::text from reused_shards r where job_id = ${job} ${inRange(sql.ref('r.shard_index'), range)} order by shard_index
      `.execute(db);
      const stored = rows.flatMap(({ votes }) => JSON.parse(votes) as StoredVote[]);
      return stored.map(({ bytes, attachmentBytes, ...vote }) => ({
        ...vote,
        bytes: bytes === null ? null : fromBase64(bytes),
        ...(attachmentBytes !== undefined && { attachmentBytes: fromBase64(attachmentBytes) }),
      }));
    },
  };
}

async function insertVotes(tx: Tx, id: string, shards: readonly ReusedShard[]): Promise<void> {
  const records = shards.map(({ index, votes }) => ({
    index,
    votes: votes.map(({ bytes, attachmentBytes, ...vote }): StoredVote => ({
      ...vote,
      bytes: bytes && toBase64(bytes),
      ...(attachmentBytes && { attachmentBytes: toBase64(attachmentBytes) }),
    })),
    objects: storedOutputsOf(votes),
  }));
  await sql`
    insert into reused_shards (job_id, shard_index, votes, objects)
    select ${id}::uuid, index, votes, objects from json_to_recordset(${JSON.stringify(records)}::json) r (index int, votes json, objects json)
  `.execute(tx);
}
