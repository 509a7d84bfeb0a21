import { Migration } from '@mikro-orm/migrations';

/** Which other coordinators each one reaches. Released coordinators leave it null. */
export class NodeReach extends Migration {
  override up(): void {
    this.addSql('alter table cluster_nodes add column reach jsonb');
  }

  override down(): void {
    this.addSql('alter table cluster_nodes drop column reach');
  }
}
