import { Migration } from '@mikro-orm/migrations';

/** The inputs of the shards that are appended to open jobs. */
export class OpenJobs extends Migration {
  override up(): void {
    this.addSql(`
      create table appended_shards (
        job_id uuid not null, shard_index int not null, sha256 text not null, size bigint not null, bytes bytea, bundles json,
        digest text not null, primary key (job_id, shard_index)
      )
    `);
  }

  override down(): void {
    this.addSql('drop table appended_shards');
  }
}
