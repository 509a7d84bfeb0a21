import { Migration } from '@mikro-orm/migrations';

/** Keys get two more roles, an expiry and model scopes; files remember their key; the audit log and sign-in codes get tables. */
export class RolesAndAuditLog extends Migration {
  override up(): void {
    this.addSql(`
      alter table api_keys drop constraint api_keys_role_check,
        add constraint api_keys_role_check check (role in ('admin', 'submitter', 'inference', 'viewer')),
        add column expires_at bigint, add column models text, add column session boolean not null default false`);
    this.addSql('alter table api_files add column api_key text');
    this.addSql(`
      create table audit_events (
        id bigint generated always as identity primary key, at bigint not null,
        tenant text, key_id text, actor text, role text, action text not null, target text,
        status int not null, address text, request_id text not null constraint audit_events_request_id unique, details text not null
      )`);
    this.addSql('create index audit_events_of_tenant on audit_events (tenant, id)');
    this.addSql('create index audit_events_at on audit_events (at)');
    this.addSql(
      'create table sign_in_codes (hash text primary key, tenant text not null, name text not null, role text not null, expires_at bigint not null)',
    );
  }

  override down(): void {
    this.addSql('drop table audit_events, sign_in_codes');
    this.addSql('alter table api_files drop column api_key');
    // Earlier versions would give a restricted key the full rights of its role, for ever.
    this.addSql(`delete from api_keys where role in ('inference', 'viewer') or expires_at is not null or models is not null`);
    this.addSql(`
      alter table api_keys drop column expires_at, drop column models, drop column session, drop constraint api_keys_role_check,
        add constraint api_keys_role_check check (role in ('admin', 'submitter'))`);
  }
}
