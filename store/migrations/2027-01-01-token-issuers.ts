import { Migration } from '@mikro-orm/migrations';

/** The key that created an enrolment token. */
export class TokenIssuers extends Migration {
  override up(): void {
    this.addSql('alter table enrolment_tokens add column issued_by text');
  }

  override down(): void {
    this.addSql('alter table enrolment_tokens drop column issued_by');
  }
}
