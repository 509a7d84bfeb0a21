import { Migration } from '@mikro-orm/migrations';

/** The object with the hashes of a stored model's ranges, which is made when the model is first split. */
export class RangeTables extends Migration {
  override up(): void {
    this.addSql('alter table stored_models add column range_table text');
  }

  override down(): void {
    this.addSql('alter table stored_models drop column range_table');
  }
}
