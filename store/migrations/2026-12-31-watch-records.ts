import { Migration } from '@mikro-orm/migrations';

/** What the sandbox observed of an attempt's command. */
export class WatchRecords extends Migration {
  override up(): void {
    this.addSql('alter table attempt_reports add column record jsonb');
  }

  override down(): void {
    this.addSql('alter table attempt_reports drop column record');
  }
}
