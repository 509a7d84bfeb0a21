import { Migration } from '@mikro-orm/migrations';

export class RequestRevisions extends Migration {
  override up(): void {
    this.addSql(
      'create table request_revisions (tenant text not null, request text not null, revision text not null, primary key (tenant, request))',
    );
  }

  override down(): void {
    this.addSql('drop table request_revisions');
  }
}
