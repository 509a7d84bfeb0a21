import { Migration } from '@mikro-orm/migrations';

/** A name now stays with the first file that agents offer under it. Until now, the newest file has had it. Upstreams have the size 1. */
export class UpdatedFiles extends Migration {
  override up(): void {
    this.addSql(`
      delete from models old where size <> 1
      and exists (select from models where name = old.name and first_seen_at > coalesce(old.first_seen_at, 0))
    `);
  }

  override down(): void {}
}
