import { Migration } from '@mikro-orm/migrations';

export class CalledModels extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column called_models jsonb');
  }

  override down(): void {
    this.addSql('alter table jobs drop column called_models');
  }
}
