import { Migration } from '@mikro-orm/migrations';

/** Device pools, the tenants that are bound to them, and the pools of devices and enrolment tokens. */
export class DevicePools extends Migration {
  override up(): void {
    this.addSql('create table pools (name text primary key, tenants jsonb not null, created_at bigint not null)');
    this.addSql('create table pool_bindings (tenant text primary key, pools jsonb not null)');
    this.addSql('create table pool_stamp (id text primary key, stamp text not null)');
    this.addSql('alter table devices add column pools jsonb');
    this.addSql('alter table enrolment_tokens add column pools jsonb');
  }

  override down(): void {
    this.addSql('alter table enrolment_tokens drop column pools');
    this.addSql('alter table devices drop column pools');
    this.addSql('drop table pool_stamp, pool_bindings, pools');
  }
}
