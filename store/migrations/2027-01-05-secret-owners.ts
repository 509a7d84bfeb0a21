import { Migration } from '@mikro-orm/migrations';

/** Each person may have a secret of a name. An existing secret stays shared, and belongs to the person who set it last. */
export class SecretOwners extends Migration {
  override up(): void {
    this.addSql(`alter table secrets add column owner text not null default '', add column shared boolean not null default true`);
    this.addSql(`update secrets set owner = regexp_replace(updated_by, '( [(]web UI[)])+$', '') where name not like 'notices:%'`);
    this.addSql('alter table secrets alter column owner drop default, alter column shared drop default');
    this.addSql('alter table secrets drop constraint secrets_pkey, add primary key (tenant, name, owner)');
  }

  override down(): void {
    this.addSql('delete from secrets where not shared');
    this.addSql('alter table secrets drop column owner, drop column shared, add primary key (tenant, name)');
  }
}
