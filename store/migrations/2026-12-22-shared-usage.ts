import { Migration } from '@mikro-orm/migrations';

/** Many short answers share one entry about what they used. */
export class SharedUsage extends Migration {
  override up(): void {
    this.addSql('alter table usage add column requests int not null default 1');
  }

  override down(): void {
    this.addSql('alter table usage drop column requests');
  }
}
