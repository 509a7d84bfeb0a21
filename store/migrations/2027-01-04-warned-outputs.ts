import { Migration } from '@mikro-orm/migrations';

/** The output patterns that a job's warning advises. */
export class WarnedOutputs extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column advised_outputs jsonb');
  }

  override down(): void {
    this.addSql('alter table jobs drop column advised_outputs');
  }
}
