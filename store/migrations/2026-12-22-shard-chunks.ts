import { Migration } from '@mikro-orm/migrations';

/** Shards that were leased together share one row for as long as all goes alike with them: see postgres/chunks.ts. */
export class ShardChunks extends Migration {
  override up(): void {
    this.addSql(`
      create table shard_chunks (
        first_id bigint primary key, job_id uuid not null, first_index int not null, shards smallint not null,
        state text not null, accepted smallint,
        epoch bigint not null, seq bigint not null, attempts smallint not null, leased_at bigint not null,
        constraint shard_chunks_state_check check (state in ('leased', 'voting', 'provisional')),
        constraint shard_chunks_accepted_check check ((state = 'provisional') = (accepted is not null))
      ) with (fillfactor = 70)`);
    this.addSql('create unique index shard_chunks_of_job on shard_chunks (job_id, first_index)');
    this.addSql('create unique index shard_chunks_fences on shard_chunks (seq)');
    this.addSql(`
      create table chunk_attempts (
        chunk bigint not null, nth smallint not null, device text not null, state text not null, ended_at bigint,
        signature_seq bigint, places smallint[], sha256s bytea, sizes bigint[], bytes bytea[],
        primary key (chunk, nth),
        constraint chunk_attempts_state_check check (state in ('leased', 'voted')),
        constraint chunk_attempts_vote_check check ((state = 'voted') = (signature_seq is not null))
      )`);
    this.addSql(`create index chunk_attempts_of_device on chunk_attempts (device) where state = 'leased'`);
    this.addSql(`create index chunk_attempts_objects on chunk_attempts (chunk) where state = 'voted' and bytes is null`);
  }

  override down(): void {
    this.addSql(`
      insert into job_shards (id, job_id, shard_index, state, wanted, failures, output_sha256, output_size)
      select c.first_id + i, c.job_id, c.first_index + i, c.state, 0, 0,
        encode(substring(o.sha256s from i * 32 + 1 for 32), 'hex'), o.sizes[i + 1]
      from shard_chunks c cross join lateral generate_series(0, c.shards - 1) i
        left join chunk_attempts o on o.chunk = c.first_id and o.nth = c.accepted`);
    this.addSql(`
      insert into shard_attempts (epoch, seq, job_id, shard_id, shard_index, device, state, leased_at, ended_at, signature_seq, place, sha256, size, bytes)
      select c.epoch, c.seq + i * c.attempts + a.nth, c.job_id, c.first_id + i, c.first_index + i, a.device, a.state, c.leased_at, a.ended_at,
        a.signature_seq, a.places[i + 1], encode(substring(a.sha256s from i * 32 + 1 for 32), 'hex'), a.sizes[i + 1], a.bytes[i + 1]
      from shard_chunks c join chunk_attempts a on a.chunk = c.first_id cross join lateral generate_series(0, c.shards - 1) i`);
    this.addSql('drop table chunk_attempts');
    this.addSql('drop table shard_chunks');
  }
}
