import { Migration } from '@mikro-orm/migrations';

/** The hash by which jobs with `cache` find earlier jobs, and the votes that they copy from those. */
export class ReusedShards extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column command_hash text');
    this.addSql('create index jobs_of_command on jobs (tenant, command_hash, submitted_at) where command_hash is not null');
    this.addSql(`
      create table reused_shards (
        job_id uuid not null,
        shard_index int not null,
        votes json not null,
        objects json not null,
        primary key (job_id, shard_index)
      )
    `);
  }

  override down(): void {
    this.addSql('drop table reused_shards');
    this.addSql('alter table jobs drop column command_hash');
  }
}
