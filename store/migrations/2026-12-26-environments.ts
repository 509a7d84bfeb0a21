import { Migration } from '@mikro-orm/migrations';

/** The cache of built environments, and the devices that may build them. */
export class Environments extends Migration {
  override up(): void {
    this.addSql(`
      create table environments (
        id text primary key,
        tenant text not null,
        name text not null,
        platform text not null,
        build uuid not null,
        built jsonb,
        created_at bigint not null,
        used_at bigint not null
      )
    `);
    this.addSql('alter table enrolment_tokens add column builder boolean not null default false');
    this.addSql('alter table devices add column builder boolean not null default false');
    // The agents that coordinators have started themselves are builders, as they are in a new grid.
    this.addSql(`
      update devices d set builder = true from enrolment_tokens t where t.hash = d.enrolled_with and t.trusted and t.name = 'the local agent'
    `);
  }

  override down(): void {
    this.addSql('alter table devices drop column builder');
    this.addSql('alter table enrolment_tokens drop column builder');
    this.addSql('drop table environments');
  }
}
