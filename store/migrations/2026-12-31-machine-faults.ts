import { Migration } from '@mikro-orm/migrations';

/** The failures that may be, or are, the fault of their machines. */
export class MachineFaults extends Migration {
  override up(): void {
    this.addSql('alter table shard_attempts add column doubt text');
    this.addSql("create index shard_attempts_overruled on shard_attempts (ended_at) where doubt = 'overruled'");
  }

  override down(): void {
    this.addSql('alter table shard_attempts drop column doubt');
  }
}
