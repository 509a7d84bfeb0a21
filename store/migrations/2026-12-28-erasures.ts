import { Migration } from '@mikro-orm/migrations';

/** Orders to erase data from machines, their confirmations, and the tenants' settings for cached data. */
export class Erasures extends Migration {
  override up(): void {
    this.addSql(
      'create table erasures (id text primary key, tenant text not null, reason text not null, scope json, ordered_at bigint not null)',
    );
    this.addSql('create index erasures_recent on erasures (ordered_at)');
    this.addSql('create index erasures_of_tenant on erasures (tenant, ordered_at)');
    this.addSql(
      'create table erasure_devices (erasure text not null, device text not null, confirmed_at bigint, primary key (erasure, device))',
    );
    this.addSql('create index erasure_devices_open on erasure_devices (device) where confirmed_at is null');
    this.addSql('alter table tenants add column cache_seconds int, add column erase_after_job boolean not null default false');
  }

  override down(): void {
    this.addSql('alter table tenants drop column cache_seconds, drop column erase_after_job');
    this.addSql('drop table erasure_devices, erasures');
  }
}
