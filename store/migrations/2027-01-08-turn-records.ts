import { Migration } from '@mikro-orm/migrations';

/** A message's turn has an id that is never reused, and the asks and steps of a turn name it. A retried timer keeps its number as that id. */
export class TurnRecords extends Migration {
  override up(): void {
    this.addSql('alter table deployment_messages alter column turn type text');
    this.addSql('alter table deployment_calls add column turn text, add column summary text');
    this.addSql('create index deployment_calls_of_turn on deployment_calls (deployment, turn) where turn is not null');
  }

  override down(): void {
    this.addSql('alter table deployment_calls drop column turn, drop column summary');
    this.addSql(`alter table deployment_messages alter column turn type bigint using substring(turn from '^[0-9]+$')::bigint`);
  }
}
