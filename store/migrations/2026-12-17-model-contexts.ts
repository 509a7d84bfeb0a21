import { Migration } from '@mikro-orm/migrations';

/** How many tokens of context a stored model gets, where somebody has said so. */
export class ModelContexts extends Migration {
  override up(): void {
    this.addSql('alter table stored_models add column context_size int');
  }

  override down(): void {
    this.addSql('alter table stored_models drop column context_size');
  }
}
