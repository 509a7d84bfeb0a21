import { Migration } from '@mikro-orm/migrations';

/** The limits of people, and counted resources. */
export class JobLimits extends Migration {
  override up(): void {
    this.addSql(`create table person_limits (
      tenant text not null, name text not null, max_priority smallint, max_cores int, primary key (tenant, name))`);
    this.addSql('create table counted_resources (name text not null primary key, count int not null)');
    this.addSql('alter table jobs add uses jsonb');
  }

  override down(): void {
    this.addSql('alter table jobs drop uses');
    this.addSql('drop table counted_resources, person_limits');
  }
}
