import { Migration } from '@mikro-orm/migrations';

/** Marks the objects of deleted jobs. */
export class ReleasedObjects extends Migration {
  override up(): void {
    this.addSql('alter table objects add column released_at bigint');
  }

  override down(): void {
    this.addSql('alter table objects drop column released_at');
  }
}
