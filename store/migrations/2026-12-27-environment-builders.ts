import { Migration } from '@mikro-orm/migrations';

/** The device that built an environment. The vote of its build job names it too, but that job may be deleted first. */
export class EnvironmentBuilders extends Migration {
  override up(): void {
    this.addSql('alter table environments add column builder text');
  }

  override down(): void {
    this.addSql('alter table environments drop column builder');
  }
}
