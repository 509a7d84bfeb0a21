import { Migration } from '@mikro-orm/migrations';

/** When an admin last pardoned a device, by program. */
export class StoredPardons extends Migration {
  override up(): void {
    this.addSql('alter table devices add column pardons jsonb');
  }

  override down(): void {
    this.addSql('alter table devices drop column pardons');
  }
}
