import { Migration } from '@mikro-orm/migrations';

/** Temporary devices retire, and are then read only by their ids. */
export class RetiredDevices extends Migration {
  override up(): void {
    this.addSql('alter table devices add retired boolean not null default false');
    this.addSql('create index devices_retired on devices (retired)');
  }

  override down(): void {
    this.addSql('alter table devices drop retired');
  }
}
