import { Migration } from '@mikro-orm/migrations';

/** The tenants whose submitters may read and change each other's work. */
export class SharedWork extends Migration {
  override up(): void {
    this.addSql('alter table tenants add column share_work boolean not null default false');
  }

  override down(): void {
    this.addSql('alter table tenants drop column share_work');
  }
}
