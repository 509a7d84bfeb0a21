import { Migration } from '@mikro-orm/migrations';

/** How much of a job's inputs has arrived. */
export class JobUploads extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column upload jsonb');
  }

  override down(): void {
    this.addSql('alter table jobs drop column upload');
  }
}
