import { Migration } from '@mikro-orm/migrations';

/** An admin's drain gets a column of its own, because the end of a connection overwrites `state`. */
export class StoredDrains extends Migration {
  override up(): void {
    this.addSql('alter table devices add column drain_ends_at bigint');
    // The grace period was not stored, so it is the longest one: a day.
    this.addSql("update devices set state = 'present', drain_ends_at = state_at + 86400000 where state = 'draining'");
    this.addSql(`alter table devices drop constraint devices_state_check,
      add constraint devices_state_check check (state in ('enrolled', 'present', 'absent', 'revoked'))`);
  }

  override down(): void {
    this.addSql(`alter table devices drop constraint devices_state_check,
      add constraint devices_state_check check (state in ('enrolled', 'present', 'draining', 'absent', 'revoked'))`);
    this.addSql("update devices set state = 'draining' where state = 'present' and drain_ends_at is not null");
    this.addSql('alter table devices drop column drain_ends_at');
  }
}
