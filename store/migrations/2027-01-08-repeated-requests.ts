import { Migration } from '@mikro-orm/migrations';

/** The requests with an `Idempotency-Key`, so that any coordinator can answer a repetition. */
export class RepeatedRequests extends Migration {
  override up(): void {
    this.addSql('create table repeatable_requests (hash text primary key, started_at bigint not null, encrypted_response text)');
  }

  override down(): void {
    this.addSql('drop table repeatable_requests');
  }
}
