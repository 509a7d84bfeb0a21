import { Migration } from '@mikro-orm/migrations';

const TABLES = ['api_files', 'batches'];

/** Batches and their files belong to the person whose key made them. A file from before keys were recorded has no owner. */
export class BatchOwners extends Migration {
  override up(): void {
    for (const table of TABLES) {
      this.addSql(`alter table ${table} add column owner text`);
      this.addSql(`update ${table} set owner = regexp_replace(k.name, '( [(]web UI[)])+$', '') from api_keys k where k.id = api_key`);
    }
  }

  override down(): void {
    for (const table of TABLES) this.addSql(`alter table ${table} drop column owner`);
  }
}
