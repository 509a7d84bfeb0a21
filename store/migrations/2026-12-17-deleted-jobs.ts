import { Migration } from '@mikro-orm/migrations';

/** Jobs that were deleted and of which something is left. */
export class DeletedJobs extends Migration {
  override up(): void {
    this.addSql('create table deleted_jobs (job_id uuid primary key, cleared boolean not null default false)');
  }

  override down(): void {
    this.addSql('drop table deleted_jobs');
  }
}
