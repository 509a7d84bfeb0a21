import { Migration } from '@mikro-orm/migrations';

/** The release of data format 1 stored models without a context, and loaded them with 4,096 tokens, or their trained length if less. */
export class StoredContexts extends Migration {
  override up(): void {
    this.addSql(`update stored_models set context_size = least(4096, (header ->> 'contextLength')::numeric) where context_size is null`);
    this.addSql('alter table stored_models alter column context_size set not null');
  }

  override down(): void {
    this.addSql('alter table stored_models alter column context_size drop not null');
  }
}
