import { Migration } from '@mikro-orm/migrations';

/** Earlier versions left attempts `suspect` when they sealed a job. */
export class SealedAttempts extends Migration {
  override up(): void {
    this.addSql(
      `update shard_attempts a set state = 'expired', ended_at = j.finished_at
       from jobs j where j.id = a.job_id and j.state = 'done' and a.state = 'suspect'`,
    );
  }

  override down(): void {
    // Earlier versions read expired attempts too.
  }
}
