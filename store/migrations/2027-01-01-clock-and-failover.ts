import { Migration } from '@mikro-orm/migrations';

/** What the database needs to notice a jump of the clock, and a loss of its last commits (decision 0098). */
export class ClockAndFailover extends Migration {
  override up(): void {
    this.addSql(`alter table sweeps add column checked_at bigint not null default 0, add column jumps jsonb not null default '[]'`);
    this.addSql('update sweeps set checked_at = (select coalesce(max(at), 0) from audit_events)');
    // PostgreSQL resets an unlogged sequence in every recovery, and thus on a promoted standby.
    this.addSql('create unlogged sequence recovery_handled');
    this.addSql(`select setval('recovery_handled', 1)`);
    this.addSql(`
      create function skip_lost_numbers() returns boolean language plpgsql as $$
      begin
        if (select is_called from recovery_handled) then return true; end if;
        perform pg_advisory_xact_lock(24094, 0);
        if (select is_called from recovery_handled) then return true; end if;
        perform setval(name, nextval(name) + 100000000)
          from unnest(array['attempt_fence', pg_get_serial_sequence('attempt_logs', 'id')]) name;
        perform setval('recovery_handled', 1);
        return true;
      end $$
    `);
  }

  override down(): void {
    this.addSql('drop function skip_lost_numbers');
    this.addSql('drop sequence recovery_handled');
    this.addSql('alter table sweeps drop column checked_at, drop column jumps');
  }
}
