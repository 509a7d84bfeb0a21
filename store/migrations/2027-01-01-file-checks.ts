import { Migration } from '@mikro-orm/migrations';

/** When a device was updated to an agent that notices damaged files. */
export class FileChecks extends Migration {
  override up(): void {
    this.addSql('alter table devices add column checks_files_since bigint');
  }

  override down(): void {
    this.addSql('alter table devices drop column checks_files_since');
  }
}
