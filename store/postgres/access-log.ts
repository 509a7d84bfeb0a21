import { type RawBuilder, sql } from 'kysely';

import type { AuditEvent } from '#contract/api/access.ts';

import type { AccessLogMethods, NewAuditEvent, RepeatableRequestRow, SignInCodeRow } from '../access-log.ts';
import { storableText } from '../rules/storable-text.ts';
import type { Database } from './transaction.ts';

type StoredEvent = Omit<AuditEvent, 'details'> & { readonly details: string };

export function insertAuditEvents(events: readonly NewAuditEvent[]): RawBuilder<unknown> {
  const rows = events.map(({ actor, target, details, ...event }, n) => ({
    ...event,
    n,
    actor: actor && storableText(actor),
    target: target && storableText(target),
    details: JSON.stringify(details),
  }));
  return sql`
    insert into audit_events (at, tenant, key_id, actor, role, action, target, status, address, request_id, details)
    select at, tenant, "keyId", actor, role, action, target, status, address, "requestId", details
    from json_to_recordset(${JSON.stringify(rows)}::json) as given (
      n int, at bigint, tenant text, "keyId" text, actor text, role text, action text, target text, status int, address text,
      "requestId" text, details text
    )
    order by n
    on conflict (request_id) do nothing
  `;
}

const CODE_COLUMNS = sql`hash, tenant, name, role, expires_at as "expiresAt", issued_by as "issuedBy", encrypted_key as "encryptedKey"`;

export function accessLogMethods(db: Database): AccessLogMethods {
  return {
    async recordAuditEvents(events) {
      await insertAuditEvents(events).execute(db);
    },
    async auditEvents({ tenant, keyId, target, action, failed, from, before, limit }) {
      const conditions = [
        sql`true`,
        ...(tenant === undefined ? [] : [sql`tenant = ${storableText(tenant)}`]),
        ...(keyId === undefined ? [] : [sql`key_id = ${storableText(keyId)}`]),
        ...(target === undefined ? [] : [sql`target = ${storableText(target)}`]),
        ...(failed === true ? [sql`status >= 400`] : []),
        ...(from === undefined ? [] : [sql`at >= ${from}`]),
        ...(before === undefined ? [] : [sql`id < ${before}`]),
      ];
      const newest = (more = sql``) => sql<StoredEvent>`
        select id, at, tenant, key_id as "keyId", actor, role, action, target, status, address, request_id as "requestId", details
        from audit_events where ${sql.join(conditions, sql` and `)} ${more} order by id desc limit ${limit}
      `;
      // There are few different actions, and their index leads from each to the next.
      const ofActions = (word: string) => sql<StoredEvent>`
        with recursive actions (name) as (
          select min(action) from audit_events
          union all select (select min(action) from audit_events where action > name) from actions where name is not null
        )
        select e.* from actions, lateral (${newest(sql`and action = name`)}) e where strpos(lower(name), ${word}) > 0
        order by id desc limit ${limit}
      `;
      const { rows } = await (action === undefined ? newest() : ofActions(storableText(action).toLowerCase())).execute(db);
      return rows.map((row) => ({
        ...row,
        details: JSON.parse(row.details) as AuditEvent['details'],
      }));
    },
    async pruneAuditEvents(before, keep) {
      await sql`delete from audit_events where at < ${before}`.execute(db);
      await sql`delete from audit_events where id <= (select max(id) from audit_events) - ${keep}`.execute(db);
    },
    async createSignInCode({ hash, tenant, name, role, expiresAt, issuedBy, encryptedKey = null }) {
      await sql`
        insert into sign_in_codes (hash, tenant, name, role, expires_at, issued_by, encrypted_key)
        values (${hash}, ${tenant}, ${storableText(name)}, ${role}, ${expiresAt}, ${issuedBy}, ${encryptedKey})
      `.execute(db);
    },
    async findSignInCode(hash, at) {
      const { rows } = await sql<SignInCodeRow>`
        select ${CODE_COLUMNS} from sign_in_codes where hash = ${hash} and expires_at > ${at}
      `.execute(db);
      return rows[0] ?? null;
    },
    async takeSignInCode(hash, at) {
      const { rows } = await sql<SignInCodeRow>`
        delete from sign_in_codes where hash = ${hash} and expires_at > ${at} returning ${CODE_COLUMNS}
      `.execute(db);
      return rows[0] ?? null;
    },
    async startRequest(hash, at, since) {
      await sql`delete from repeatable_requests where started_at < ${since}`.execute(db);
      // Only an inserted row has no `xmax`.
      const { rows } = await sql<RepeatableRequestRow & { isNew: boolean }>`
        insert into repeatable_requests (hash, started_at) values (${hash}, ${at}) on conflict (hash) do update set hash = excluded.hash
        returning started_at as "startedAt", encrypted_response as "encryptedResponse", xmax = 0 as "isNew"
      `.execute(db);
      return rows.flatMap(({ isNew, ...row }) => (isNew ? [] : row))[0] ?? null;
    },
    async endRequest(hash, response) {
      const update = sql`update repeatable_requests set encrypted_response = ${response} where hash = ${hash}`;
      await (response === null ? sql`delete from repeatable_requests where hash = ${hash}` : update).execute(db);
    },
    async pruneSignIns(at) {
      await sql`delete from sign_in_codes where expires_at <= ${at}`.execute(db);
      // The key of an expired browser session stays while usage or a batch refers to it.
      await sql`
        delete from api_keys k where session and not cli and expires_at <= ${at}
          and not exists (select from usage u where u.api_key = k.id) and not exists (select from batches b where b.api_key = k.id)
      `.execute(db);
    },
  };
}
