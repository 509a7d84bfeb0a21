import { Migration } from '@mikro-orm/migrations';

/** The object with the declared outputs that a failed attempt left. */
export class FailedFiles extends Migration {
  override up(): void {
    this.addSql('alter table attempt_reports add column failed_files jsonb');
  }

  override down(): void {
    this.addSql('alter table attempt_reports drop column failed_files');
  }
}
