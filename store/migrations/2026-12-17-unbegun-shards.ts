import { Migration } from '@mikro-orm/migrations';

/**
 * Shards get their rows when they are leased. Each job has a range of ids for itself, larger than any job; jobs from before have all their
 * rows, and keep their ids.
 */
export class UnbegunShards extends Migration {
  override up(): void {
    this.addSql('create sequence shard_ids increment by 1048576 start 1048576');
    this.addSql(`select setval('shard_ids', max(id)) from job_shards having max(id) is not null`);
    this.addSql('alter table job_shards alter column id drop identity');
    this.addSql(`
      create table unbegun_shards (
        job_id uuid primary key, first_id bigint not null, begun int not null, total int not null, wanted smallint not null
      ) with (fillfactor = 60)`);
  }

  override down(): void {
    this.addSql(`
      insert into job_shards (id, job_id, shard_index, state, wanted, failures)
      select first_id + i, job_id, i, 'pending', wanted, 0 from unbegun_shards cross join generate_series(begun, total - 1) i`);
    this.addSql('drop table unbegun_shards');
    this.addSql('alter table job_shards alter column id add generated always as identity');
    this.addSql(`select setval(pg_get_serial_sequence('job_shards', 'id'), max(id)) from job_shards having max(id) is not null`);
    this.addSql('drop sequence shard_ids');
  }
}
