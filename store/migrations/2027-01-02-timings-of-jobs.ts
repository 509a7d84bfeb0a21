import { Migration } from '@mikro-orm/migrations';

/** A job's time beside that of its shards. */
export class TimingsOfJobs extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column timing jsonb');
  }

  override down(): void {
    this.addSql('alter table jobs drop column timing');
  }
}
