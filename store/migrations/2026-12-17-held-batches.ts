import { Migration } from '@mikro-orm/migrations';

/** Which coordinator works on a batch, and that it shall end, whichever coordinator was told so. */
export class HeldBatches extends Migration {
  override up(): void {
    this.addSql(`alter table batches add column holder text, add column held_until bigint not null default 0, add column cancel_at bigint`);
  }

  override down(): void {
    this.addSql('alter table batches drop column holder, drop column held_until, drop column cancel_at');
  }
}
