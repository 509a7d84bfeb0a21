import { type InferEntity, type MikroORM, raw } from '@mikro-orm/postgresql';
import { sql } from 'kysely';

import { ApiFile, ApiKeyLimits, Batch } from '../entities/serving.ts';
import { spentInputOf } from '../rules/batch-input.ts';
import { storableText } from '../rules/storable-text.ts';
import type { BatchResultRow, BatchRow, FileRow } from '../rows.ts';
import type { Store } from '../store.ts';
import { upsertKeyLimits } from './job-limits.ts';

type Serving = Pick<
  Store,
  | 'setKeyLimits'
  | 'keyLimits'
  | 'saveFile'
  | 'findFile'
  | 'listFiles'
  | 'deleteFile'
  | 'saveBatch'
  | 'updateBatch'
  | 'findBatch'
  | 'listBatches'
  | 'holdBatches'
  | 'cancelBatch'
  | 'reviseRequests'
  | 'requestRevisions'
  | 'recordBatchResults'
  | 'answeredLines'
  | 'batchResults'
>;

function fileRow({ id, tenant, apiKey = null, owner, purpose, filename, sha256, size, createdAt }: InferEntity<typeof ApiFile>): FileRow {
  return { id, tenant, ...(apiKey !== null && { apiKey }), owner: owner ?? undefined, purpose, filename, sha256, size, createdAt };
}

function batchRow({ id, tenant, apiKey, owner, open, body, createdAt, cancelAt = null, suspicion }: InferEntity<typeof Batch>): BatchRow {
  return { id, tenant, apiKey, owner: owner ?? undefined, open, body, createdAt, cancelAt, suspicion };
}

/** Files, batches and limits are not on a hot path, so they use MikroORM's entities, with one short unit of work per method. */
export function servingMethods(orm: MikroORM): Serving {
  const db = orm.em.fork().getKysely<unknown>();
  return {
    async setKeyLimits(key, limits) {
      await upsertKeyLimits(key, limits).execute(db);
    },
    async keyLimits(key) {
      const row = await orm.em.fork().findOne(ApiKeyLimits, { key });
      const { requestsPerMinute = null, tokensPerMinute = null, monthlyTokens = null } = row ?? {};
      return { requestsPerMinute, tokensPerMinute, monthlyTokens };
    },
    async saveFile(file) {
      await orm.em.fork().insert(ApiFile, { ...file, owner: file.owner ?? null, filename: storableText(file.filename) });
    },
    async findFile(id) {
      const row = await orm.em.fork().findOne(ApiFile, { id: storableText(id) });
      return row && fileRow(row);
    },
    async listFiles(tenant) {
      return (await orm.em.fork().find(ApiFile, { tenant }, { orderBy: { createdAt: 'desc', id: 'desc' } })).map(fileRow);
    },
    async deleteFile(id) {
      return (await orm.em.fork().nativeDelete(ApiFile, { id })) === 1;
    },
    async saveBatch({ id, tenant, apiKey, owner = null, open, body, createdAt }) {
      await orm.em.fork().upsert(Batch, { id, tenant, apiKey, owner, open, body: storableText(body), createdAt });
    },
    updateBatch: (id, holder, { body, ...update }) =>
      orm.em.fork().transactional(async (em) => {
        const isHeld = (await em.nativeUpdate(Batch, { id, holder }, { ...update, ...(body && { body: storableText(body) }) })) === 1;
        const input = spentInputOf({ ...update, body });
        if (isHeld && input !== undefined) await em.nativeDelete(ApiFile, { id: input });
        return isHeld;
      }),
    async findBatch(id) {
      const row = await orm.em.fork().findOne(Batch, { id });
      return row && batchRow(row);
    },
    async listBatches(tenant, limit) {
      const options = { orderBy: { createdAt: 'desc', id: 'desc' }, limit, fields: ['apiKey', 'owner'] } as const;
      const rows = await orm.em.fork().find(Batch, { tenant }, options);
      return rows.map(({ id, apiKey, owner }) => ({ id, tenant, apiKey, owner: owner ?? undefined }));
    },
    async holdBatches(holder, at, until) {
      const em = orm.em.fork();
      // Cancels batches whose key is revoked, including one that was submitted during the revocation.
      const cancelAt = raw('coalesce(cancel_at, (select k.revoked_at from api_keys k where k.id = batches.api_key))');
      const free = { open: true, $or: [{ holder }, { heldUntil: { $lte: at } }] };
      const suspicion = raw('suspicion + case when holder = ? then 0 else risk end', [holder]);
      const risk = until > at ? raw('case when holder = ? then risk else 0 end', [holder]) : 0;
      await em.nativeUpdate(Batch, free, { holder, heldUntil: until, cancelAt, suspicion, risk });
      return (await em.find(Batch, { open: true, holder }, { orderBy: { createdAt: 'asc', id: 'asc' } })).map(batchRow);
    },
    async cancelBatch(id, at) {
      await orm.em.fork().nativeUpdate(Batch, { id, open: true, cancelAt: null }, { cancelAt: at });
    },
    async reviseRequests(tenant, requests, revision) {
      // The order keeps two calls from a deadlock.
      await sql`
        insert into request_revisions (tenant, request, revision)
        select distinct ${tenant}::text, request, ${revision}::text from unnest(${requests}::text[]) request order by request
        on conflict (tenant, request) do update set revision = excluded.revision
      `.execute(db);
    },
    async requestRevisions(tenant, requests) {
      const { rows } = await sql<{ request: string; revision: string }>`
        select request, revision from request_revisions where tenant = ${tenant} and request = any(${requests}::text[])
      `.execute(db);
      return Object.fromEntries(rows.map(({ request, revision }) => [request, revision]));
    },
    async recordBatchResults(batch, results) {
      if (results.length === 0) return;
      // MikroORM would write the values into the statement, which takes twenty times their size.
      const rows = results.map(
        ({ line, failed, body, object = null }) => sql`(${sql.join([batch, line, failed, storableText(body), object])})`,
      );
      await sql`insert into batch_results (batch, line, failed, body, object) values ${sql.join(rows)} on conflict do nothing`.execute(db);
    },
    async answeredLines(batch) {
      return (await sql<BatchResultRow>`select line, failed from batch_results where batch = ${batch} order by line`.execute(db)).rows;
    },
    async batchResults(batch, after, { results, bytes }) {
      const { rows } = await sql<Omit<BatchResultRow, 'object'> & { object: string | null }>`
        select line, failed, body, object from (
          select *, sum(octet_length(body)) over (order by line) - octet_length(body) as start
          from (select * from batch_results where batch = ${batch} and line > ${after} order by line limit ${results}) r
        ) r where start < ${bytes} order by line
      `.execute(db);
      return rows.map(({ object, ...row }) => ({ ...row, ...(object !== null && { object }) }));
    },
  };
}
