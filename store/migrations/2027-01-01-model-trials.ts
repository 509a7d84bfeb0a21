import { Migration } from '@mikro-orm/migrations';

/** The results of a stored model's trial. */
export class ModelTrials extends Migration {
  override up(): void {
    this.addSql('alter table stored_models add column trial jsonb');
  }

  override down(): void {
    this.addSql('alter table stored_models drop column trial');
  }
}
