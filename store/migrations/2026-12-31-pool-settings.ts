import { Migration } from '@mikro-orm/migrations';

/** One column for all settings of a pool, so that a new setting needs no migration. */
export class PoolSettings extends Migration {
  override up(): void {
    this.addSql('alter table pools add column settings jsonb null');
    this.addSql(`update pools set settings = '{"peers":true}' where peers`);
    this.addSql('alter table pools drop column peers');
  }

  override down(): void {
    this.addSql('alter table pools add column peers boolean not null default false');
    this.addSql(`update pools set peers = true where settings @> '{"peers":true}'`);
    this.addSql('alter table pools drop column settings');
  }
}
