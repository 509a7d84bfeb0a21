import { Migration } from '@mikro-orm/migrations';

/** Which job wrote an object of a bucket, and the warnings and the schedule of a notice's job. */
export class UnattendedRuns extends Migration {
  override up(): void {
    this.addSql('alter table bucket_writes add prefix text, add job uuid, add at bigint');
    this.addSql('create index bucket_writes_of_prefix on bucket_writes (prefix)');
    this.addSql('alter table notices add warning text, add schedule text');
  }

  override down(): void {
    this.addSql('alter table bucket_writes drop prefix, drop job, drop at');
    this.addSql('alter table notices drop warning, drop schedule');
  }
}
