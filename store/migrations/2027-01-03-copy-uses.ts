import { Migration } from '@mikro-orm/migrations';

/** Who uses the copies of objects in the formats of version 0.3.0. */
export class CopyUses extends Migration {
  override up(): void {
    this.addSql(`
      create table copy_uses (
        sha256 text not null, tenant text not null, original text not null, holder text not null,
        size bigint not null, used_at bigint not null, primary key (sha256, tenant, original, holder)
      )`);
    this.addSql('create index copy_uses_original on copy_uses (tenant, original)');
  }

  override down(): void {
    this.addSql('drop table copy_uses');
  }
}
