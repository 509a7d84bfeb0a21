import { Migration } from '@mikro-orm/migrations';

/** Jobs whose shards stay within one class of machines, and the class of each attempt and vote of them. */
export class MachineClassesOfVotes extends Migration {
  override up(): void {
    this.addSql(`alter table jobs add column class_by text constraint jobs_class_by_check check (class_by in ('cpu', 'gpu'))`);
    this.addSql('alter table shard_attempts add column machine_class text');
    this.addSql('alter table shard_results add column machine_class text');
  }

  override down(): void {
    this.addSql('alter table shard_results drop column machine_class');
    this.addSql('alter table shard_attempts drop column machine_class');
    this.addSql('alter table jobs drop column class_by');
  }
}
