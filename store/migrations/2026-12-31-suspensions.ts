import { Migration } from '@mikro-orm/migrations';

/** The suspensions and copies of attempts, and the memory limits of single shards. */
export class Suspensions extends Migration {
  override up(): void {
    this.addSql(
      'alter table shard_attempts add copy_of bigint, add suspended_at bigint, add suspended_ms bigint, add replaced_after bigint',
    );
    this.addSql(`create index shard_attempts_disturbed on shard_attempts (job_id)
      where reason is not null or copy_of is not null or suspended_at is not null or suspended_ms is not null`);
    this.addSql('alter table job_shards add memory_mib int');
  }

  override down(): void {
    this.addSql('alter table job_shards drop memory_mib');
    this.addSql('drop index shard_attempts_disturbed');
    this.addSql('alter table shard_attempts drop copy_of, drop suspended_at, drop suspended_ms, drop replaced_after');
  }
}
