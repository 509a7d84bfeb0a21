import { Migration } from '@mikro-orm/migrations';

/** Settings by model name, for stored models and for those that agents offer. */
export class ModelSettings extends Migration {
  override up(): void {
    this.addSql('create table model_settings (name text primary key, settings jsonb not null)');
  }

  override down(): void {
    this.addSql('drop table model_settings');
  }
}
