import { Migration } from '@mikro-orm/migrations';

/**
 * Marks the devices that connect from another host without TLS. Their addresses were not stored, so it marks all but local agents, unless
 * the last start had TLS or listened on loopback.
 */
export class PlainDevices extends Migration {
  override up(): void {
    this.addSql('alter table devices add column plain_http boolean not null default false');
    this.addSql(`
      update devices d set plain_http = true
      where not exists (select from enrolment_tokens t where t.hash = d.enrolled_with and t.trusted and t.name = 'the local agent')
        and not exists (
          select from last_start
          where args::text like '%"--tls%' or args::text not like '%"--listen=%' or args::text ~ '"--listen=(localhost|::1|127[.][0-9.]+)"'
        )
    `);
  }

  override down(): void {
    this.addSql('alter table devices drop column plain_http');
  }
}
