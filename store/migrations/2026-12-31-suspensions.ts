import { Migration } from '@mikro-orm/migrations';

/** The suspensions and copies of attempts. */
export class Suspensions extends Migration {
  override up(): void {
    this.addSql(
      'alter table shard_attempts add copy_of bigint, add suspended_at bigint, add suspended_ms bigint, add replaced_after bigint',
    );
  }

  override down(): void {
    this.addSql('alter table shard_attempts drop copy_of, drop suspended_at, drop suspended_ms, drop replaced_after');
  }
}
