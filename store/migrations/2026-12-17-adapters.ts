import { Migration } from '@mikro-orm/migrations';

/** Stored models that are another model's file and an adapter that changes it. */
export class Adapters extends Migration {
  override up(): void {
    this.addSql('alter table stored_models add column adapter jsonb');
  }

  override down(): void {
    this.addSql('alter table stored_models drop column adapter');
  }
}
