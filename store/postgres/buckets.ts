import { sql } from 'kysely';

import type { BucketMethods, BucketPlace, BucketRead, BucketWrite } from '../buckets.ts';
import type { Database } from './transaction.ts';

const at = ({ tenant, endpoint, bucket }: BucketPlace) => sql`tenant = ${tenant} and endpoint = ${endpoint} and bucket = ${bucket}`;
const WRITE = sql`tenant, endpoint, bucket, key, sha256, write_id as "writeId", etag, prefix, job, at`;

export function bucketMethods(db: Database): BucketMethods {
  return {
    async saveBucketReads({ tenant, endpoint, bucket }, reads) {
      // In key order, so that two jobs with the same inputs cannot deadlock.
      await sql`
        insert into bucket_reads (tenant, endpoint, bucket, key, etag, version, size, sha256, object, object_offset)
        select ${tenant}, ${endpoint}, ${bucket}, r.* from json_to_recordset(${JSON.stringify(reads)}::json)
          r (key text, etag text, version text, size bigint, sha256 text, object text, "offset" bigint) order by key
        on conflict (tenant, endpoint, bucket, key) do update set etag = excluded.etag, version = excluded.version, size = excluded.size,
          sha256 = excluded.sha256, object = excluded.object, object_offset = excluded.object_offset
      `.execute(db);
    },
    async findBucketReads(place, keys) {
      const { rows } = await sql<BucketRead>`
        select key, etag, version, size, sha256, object, object_offset as "offset" from bucket_reads
        where ${at(place)} and key = any(${[...keys]}::text[])
      `.execute(db);
      return rows;
    },
    async saveBucketWrite({ tenant, endpoint, bucket, key, sha256, writeId, etag, prefix, job, at: time }) {
      await sql`
        insert into bucket_writes (tenant, endpoint, bucket, key, sha256, write_id, etag, prefix, job, at)
        values (${tenant}, ${endpoint}, ${bucket}, ${key}, ${sha256}, ${writeId}, ${etag}, ${prefix}, ${job}, ${time})
        on conflict (tenant, endpoint, bucket, key) do update set sha256 = excluded.sha256, write_id = excluded.write_id, etag = excluded.etag,
          prefix = excluded.prefix, job = excluded.job, at = excluded.at
      `.execute(db);
    },
    async findBucketWrite(place, key) {
      const { rows } = await sql<BucketWrite>`
        select ${WRITE} from bucket_writes where ${at(place)} and key = ${key}
      `.execute(db);
      return rows[0] ?? null;
    },
    async listBucketWrites(place, prefix) {
      const { rows } = await sql<BucketWrite>`
        select ${WRITE} from bucket_writes
        where ${at(place)} and (prefix = ${prefix} or (prefix is null and starts_with(key, ${prefix}))) order by key collate "C"
      `.execute(db);
      return rows;
    },
    async deleteBucketWrite(write) {
      await sql`delete from bucket_writes where ${at(write)} and key = ${write.key} and at is not distinct from ${write.at}`.execute(db);
    },
  };
}
