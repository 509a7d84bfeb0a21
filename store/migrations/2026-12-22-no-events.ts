import { Migration } from '@mikro-orm/migrations';

/** A log for people that nothing ever wrote to: what happened to a job stands in its attempts, and everything else in the coordinator's own log. */
export class NoEvents extends Migration {
  override up(): void {
    this.addSql('drop table events');
  }

  override down(): void {
    this.addSql(
      `create table events (
         id bigint generated always as identity primary key,
         at bigint not null,
         subject text not null,
         kind text not null,
         text text not null
       )`,
    );
    this.addSql('create index events_subject on events (subject, id)');
  }
}
