import { Migration } from '@mikro-orm/migrations';

/** Marks the sessions that `corpgrid login --sso` has started. */
export class CliSessions extends Migration {
  override up(): void {
    this.addSql('alter table api_keys add column cli boolean not null default false');
  }

  override down(): void {
    this.addSql('alter table api_keys drop column cli');
  }
}
