import { Migration } from '@mikro-orm/migrations';

/** The models whose servers the grid starts. */
export class ModelServers extends Migration {
  override up(): void {
    this.addSql('create table model_servers (name text primary key, server jsonb not null)');
  }

  override down(): void {
    this.addSql('drop table model_servers');
  }
}
