import { Migration } from '@mikro-orm/migrations';

/** The projector file with which a stored model reads images. */
export class Projectors extends Migration {
  override up(): void {
    this.addSql('alter table stored_models add column projector jsonb');
  }

  override down(): void {
    this.addSql('alter table stored_models drop column projector');
  }
}
