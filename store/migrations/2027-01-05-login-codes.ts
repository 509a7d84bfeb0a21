import { Migration } from '@mikro-orm/migrations';

/** The API key that a login code gives. */
export class LoginCodes extends Migration {
  override up(): void {
    this.addSql('alter table sign_in_codes add column encrypted_key text');
  }

  override down(): void {
    this.addSql('alter table sign_in_codes drop column encrypted_key');
  }
}
