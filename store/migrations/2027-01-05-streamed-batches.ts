import { Migration } from '@mikro-orm/migrations';

/** Large answers of batches become objects, and a batch counts the coordinators that were lost with it. */
export class StreamedBatches extends Migration {
  override up(): void {
    this.addSql('alter table batches add column suspicion integer not null default 0, add column risk integer not null default 0');
    this.addSql('alter table batch_results add column object text');
  }

  override down(): void {
    this.addSql('alter table batches drop column suspicion, drop column risk');
    this.addSql('alter table batch_results drop column object');
  }
}
