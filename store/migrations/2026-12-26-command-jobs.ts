import { Migration } from '@mikro-orm/migrations';

/** Logs and usage of attempts, a job's limit of parallel attempts, the job that a retry inherited from, and a job's warning. */
export class CommandJobs extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column max_parallel int, add column retry_of uuid, add column warning text');
    this.addSql('create index jobs_retry_of on jobs (retry_of) where retry_of is not null');
    this.addSql(`
      create table attempt_logs (
        id bigint generated always as identity primary key, job_id uuid not null, shard_index int not null, attempt bigint not null,
        device text not null, stream text not null, start bigint not null, bytes bytea not null,
        constraint attempt_logs_position unique (job_id, shard_index, attempt, stream, start)
      )`);
    this.addSql('create index attempt_logs_arrival on attempt_logs (job_id, id)');
    this.addSql(`
      create table attempt_reports (
        job_id uuid not null, shard_index int not null, attempt bigint not null, device text not null,
        progress double precision, exit_code smallint, seconds double precision, peak_memory_bytes bigint,
        primary key (job_id, shard_index, attempt)
      )`);
  }

  override down(): void {
    this.addSql('drop table attempt_logs, attempt_reports');
    this.addSql('alter table jobs drop column max_parallel, drop column retry_of, drop column warning');
  }
}
