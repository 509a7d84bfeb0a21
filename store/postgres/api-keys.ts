import type { InferEntity, MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';

import { PREPARED } from '#runtime/database/prepared-statements.ts';

import { ApiKey, Tenant } from '../entities/access.ts';
import { storableText } from '../rules/storable-text.ts';
import type { ApiKeyRow } from '../rows.ts';
import type { Store } from '../store.ts';
import type { Database } from './transaction.ts';

/** API keys are rarely written, so most of these functions use MikroORM's entities, with one short unit of work each. */

type Methods = Pick<Store, 'createApiKey' | 'findApiKeys' | 'findApiKey' | 'listApiKeys' | 'revokeApiKey' | 'expireApiKey'>;

export function apiKeyMethods(db: Database, orm: MikroORM): Methods {
  return {
    async createApiKey(row, hash) {
      await orm.em.fork().transactional(async (em) => {
        await em.upsert(Tenant, { name: row.tenant, createdAt: row.createdAt }, { onConflictAction: 'ignore' });
        await em.insert(ApiKey, { ...row, name: storableText(row.name), models: row.models ? JSON.stringify(row.models) : null, hash });
      });
    },
    /** Omits revoked keys. Every write of a client waits for this, and MikroORM would take several times as long as the statement. */
    async findApiKeys(hashes) {
      const { rows } = await sql<InferEntity<typeof ApiKey> & { isShared: boolean }>`
        ${PREPARED}
        select id, hash, tenant, name, role, pool, created_at as "createdAt", expires_at as "expiresAt", models, session, issued_by as "issuedBy", cli,
          exists (select from tenants t where t.name = api_keys.tenant and t.share_work) as "isShared"
        from api_keys where hash = any(${[...hashes]}::text[]) and revoked_at is null
      `.execute(db);
      return new Map(rows.map((key) => [key.hash, { ...apiKeyRow(key), ...(key.isShared && { sharesWork: true }) }]));
    },
    async findApiKey(id) {
      const key = await orm.em.fork().findOne(ApiKey, { id: storableText(id) });
      return key && apiKeyRow(key);
    },
    async listApiKeys() {
      const keys = await orm.em.fork().findAll(ApiKey, { orderBy: { createdAt: 'asc', id: 'asc' } });
      return keys.map(apiKeyRow);
    },
    async revokeApiKey(id, at) {
      return (await orm.em.fork().nativeUpdate(ApiKey, { id, revokedAt: null }, { revokedAt: at })) === 1;
    },
    async expireApiKey(id, at) {
      return (await orm.em.fork().nativeUpdate(ApiKey, { id, expiresAt: { $gt: at } }, { expiresAt: at })) === 1;
    },
  };
}

/** Leaves out the hash. */
function apiKeyRow(key: InferEntity<typeof ApiKey>): ApiKeyRow {
  const { id, tenant, name, role, createdAt, revokedAt = null, expiresAt = null, models = null, session, issuedBy = null } = key;
  return {
    id,
    tenant,
    name,
    role,
    createdAt,
    revokedAt,
    ...(expiresAt !== null && { expiresAt }),
    ...(issuedBy !== null && { issuedBy }),
    ...(models !== null && { models: JSON.parse(models) as string[] }),
    ...(key.pool && { pool: key.pool }),
    ...(session && { session: true }),
    ...(key.cli && { cli: true }),
  };
}
