import { Migration } from '@mikro-orm/migrations';

/** The failures of jobs and attempts as fields. Earlier rows have only their `reason`. */
export class Failures extends Migration {
  override up(): void {
    for (const table of ['jobs', 'shard_attempts']) this.addSql(`alter table ${table} add column failure jsonb`);
  }

  override down(): void {
    for (const table of ['jobs', 'shard_attempts']) this.addSql(`alter table ${table} drop column failure`);
  }
}
