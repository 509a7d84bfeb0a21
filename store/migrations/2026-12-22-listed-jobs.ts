import { Migration } from '@mikro-orm/migrations';

/** What lists of jobs show, beside the spec that it follows from: see postgres/list-jobs.ts. Jobs from before get it when they are listed. */
export class ListedJobs extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column outline json, add column tally json');
  }

  override down(): void {
    this.addSql('alter table jobs drop column outline, drop column tally');
  }
}
