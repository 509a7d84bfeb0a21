import { Migration } from '@mikro-orm/migrations';

/** The limits that an admin sets for the devices of a pool. */
export class PoolLimits extends Migration {
  override up(): void {
    this.addSql('alter table pools add column limits jsonb');
  }

  override down(): void {
    this.addSql('alter table pools drop column limits');
  }
}
