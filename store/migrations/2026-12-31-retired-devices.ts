import { Migration } from '@mikro-orm/migrations';

/** Temporary devices retire, and are then read only by their ids. Autoscalers request them, with keys of their own role. Desktops wake. */
export class RetiredDevices extends Migration {
  override up(): void {
    this.addSql('alter table devices add retired boolean not null default false, add sleep json');
    this.addSql('create index devices_retired on devices (retired)');
    this.addSql('create index enrolment_tokens_unused on enrolment_tokens (expires_at) where uses_left > 0');
    this.addSql('alter table pools add autoscaler jsonb');
    this.addSql(`alter table api_keys add pool text, drop constraint api_keys_role_check,
      add constraint api_keys_role_check check (role in ('admin', 'submitter', 'inference', 'viewer', 'auditor', 'autoscaler'))`);
  }

  override down(): void {
    this.addSql(`delete from api_keys where role = 'autoscaler'`);
    this.addSql(`alter table api_keys drop pool, drop constraint api_keys_role_check,
      add constraint api_keys_role_check check (role in ('admin', 'submitter', 'inference', 'viewer', 'auditor'))`);
    this.addSql('drop index enrolment_tokens_unused');
    this.addSql('alter table pools drop autoscaler');
    this.addSql('alter table devices drop retired, drop sleep');
  }
}
