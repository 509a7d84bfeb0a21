import { Migration } from '@mikro-orm/migrations';

/**
 * A vote that counts stands in the row of its attempt, and one row holds the signature that a whole batch of them shares, with the hashes
 * from which each one's path follows. What remains in the table of votes are those that were refused.
 */
export class VotesWithAttempts extends Migration {
  override up(): void {
    for (const statement of UP) this.addSql(statement);
  }

  /** Votes of a batch that came as one lose the place where they stand in it: their paths were never written down. */
  override down(): void {
    for (const statement of DOWN) this.addSql(statement);
  }
}

const UP = [
  `create table vote_signatures (seq bigint primary key, signature text not null, leaves bytea, path json)`,
  `alter table shard_attempts
     add column signature_seq bigint, add column place smallint, add column sha256 text, add column size bigint, add column bytes bytea,
     add constraint shard_attempts_vote_check check ((signature_seq is null) = (sha256 is null) and (sha256 is null) = (size is null))`,
  `insert into vote_signatures (seq, signature, path) select seq, signature, batch from shard_results where refusal is null`,
  `update shard_attempts a set signature_seq = v.seq, sha256 = v.sha256, size = v.size, bytes = v.bytes
     from shard_results v where v.refusal is null and v.epoch = a.epoch and v.seq = a.seq`,
  `delete from shard_results where refusal is null`,
  `create unique index shard_attempts_votes on shard_attempts (job_id, shard_index, device) where state = 'voted'`,
  `create index shard_attempts_objects on shard_attempts (sha256) where state = 'voted' and bytes is null`,
  `drop index shard_results_objects, shard_results_fence, shard_results_voter, shard_results_refused`,
  `alter table shard_results rename to refused_votes`,
  `alter table refused_votes alter column refusal set not null`,
  `alter index shard_results_pkey rename to refused_votes_pkey`,
  `alter index shard_results_of_job rename to refused_votes_of_job`,
  `create unique index refused_votes_once on refused_votes (epoch, seq, signature, at)`,
];

const DOWN = [
  // Of a sealed job the shards say so themselves again.
  `update job_shards s set state = 'sealed' from jobs j where j.id = s.job_id and j.state = 'done' and s.state = 'provisional'`,
  `drop index refused_votes_once`,
  `alter index refused_votes_of_job rename to shard_results_of_job`,
  `alter index refused_votes_pkey rename to shard_results_pkey`,
  `alter table refused_votes alter column refusal drop not null`,
  `alter table refused_votes rename to shard_results`,
  `insert into shard_results (epoch, seq, job_id, shard_id, shard_index, device, sha256, size, bytes, signature, batch, at, machine_class)
     select a.epoch, a.seq, a.job_id, a.shard_id, a.shard_index, a.device, a.sha256, a.size, a.bytes, s.signature, s.path, a.ended_at, a.machine_class
     from shard_attempts a join vote_signatures s on s.seq = a.signature_seq where a.state = 'voted' order by a.ended_at, a.seq`,
  `create index shard_results_objects on shard_results (sha256) where bytes is null and refusal is null`,
  `create unique index shard_results_fence on shard_results (epoch, seq) where refusal is null`,
  `create unique index shard_results_voter on shard_results (shard_id, device) where refusal is null`,
  `create unique index shard_results_refused on shard_results (epoch, seq, signature, at) where refusal is not null`,
  `drop index shard_attempts_votes, shard_attempts_objects`,
  `alter table shard_attempts drop constraint shard_attempts_vote_check,
     drop column signature_seq, drop column place, drop column sha256, drop column size, drop column bytes`,
  `drop table vote_signatures`,
];
