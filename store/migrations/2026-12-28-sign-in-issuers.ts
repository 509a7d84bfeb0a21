import { Migration } from '@mikro-orm/migrations';

/** The key that asked for a sign-in link. The link and its session end with that key. */
export class SignInIssuers extends Migration {
  override up(): void {
    this.addSql('alter table sign_in_codes add column issued_by text');
    this.addSql('alter table api_keys add column issued_by text');
  }

  override down(): void {
    this.addSql('alter table api_keys drop column issued_by');
    this.addSql('alter table sign_in_codes drop column issued_by');
  }
}
