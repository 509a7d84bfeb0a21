import { Migration } from '@mikro-orm/migrations';

/** The hosts that a tenant's jobs may reach, its secrets, and the API key on whose behalf a job calls models. */
export class JobAccess extends Migration {
  override up(): void {
    this.addSql('alter table tenants add column allow_hosts jsonb');
    this.addSql('alter table jobs add column submitted_key text');
    this.addSql(`
      create table secrets (
        tenant text not null,
        name text not null,
        ciphertext text not null,
        updated_at bigint not null,
        updated_by text not null,
        primary key (tenant, name)
      )
    `);
  }

  override down(): void {
    this.addSql('drop table secrets');
    this.addSql('alter table jobs drop column submitted_key');
    this.addSql('alter table tenants drop column allow_hosts');
  }
}
