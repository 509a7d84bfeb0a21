import { Migration } from '@mikro-orm/migrations';

/** The update that a device gets when it connects. */
export class PendingUpdates extends Migration {
  override up(): void {
    this.addSql('alter table devices add column pending_update jsonb');
  }

  override down(): void {
    this.addSql('alter table devices drop column pending_update');
  }
}
