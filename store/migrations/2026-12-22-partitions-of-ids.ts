import { Migration } from '@mikro-orm/migrations';

/** A job whose id came in capitals got the partition of that text, and the database gives ids back in small letters: nobody could end it. */
export class PartitionsOfIds extends Migration {
  override up(): void {
    // As `partitionOf` has it.
    const partition = `get_byte(sha256(convert_to(id::text, 'UTF8')), 0)`;
    this.addSql(`update jobs set partition = ${partition} where partition <> ${partition}`);
  }

  override down(): void {
    // Right for what came before, too.
  }
}
