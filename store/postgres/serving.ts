import { type InferEntity, type MikroORM, raw } from '@mikro-orm/postgresql';

import { ApiFile, ApiKeyLimits, Batch, BatchResult } from '../entities/serving.ts';
import { storableText } from '../rules/storable-text.ts';
import type { BatchRow, FileRow } from '../rows.ts';
import type { Store } from '../store.ts';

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
  | 'recordBatchResults'
  | 'answeredLines'
  | 'batchResults'
>;

function fileRow({ id, tenant, apiKey = null, owner, purpose, filename, sha256, size, createdAt }: InferEntity<typeof ApiFile>): FileRow {
  return { id, tenant, ...(apiKey !== null && { apiKey }), owner: owner ?? undefined, purpose, filename, sha256, size, createdAt };
}

function batchRow({ id, tenant, apiKey, owner, open, body, createdAt, cancelAt = null }: InferEntity<typeof Batch>): BatchRow {
  return { id, tenant, apiKey, owner: owner ?? undefined, open, body, createdAt, cancelAt };
}

/** Files, batches and limits are not on a hot path, so they use MikroORM's entities, with one short unit of work per method. */
export function servingMethods(orm: MikroORM): Serving {
  return {
    async setKeyLimits(key, limits) {
      await orm.em.fork().upsert(ApiKeyLimits, { key, ...limits });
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
    async updateBatch(id, holder, { open, body }) {
      return (await orm.em.fork().nativeUpdate(Batch, { id, holder }, { open, body: storableText(body) })) === 1;
    },
    async findBatch(id) {
      const row = await orm.em.fork().findOne(Batch, { id });
      return row && batchRow(row);
    },
    async listBatches(tenant, limit) {
      return (await orm.em.fork().find(Batch, { tenant }, { orderBy: { createdAt: 'desc', id: 'desc' }, limit })).map(batchRow);
    },
    async holdBatches(holder, at, until) {
      const em = orm.em.fork();
      // Cancels batches whose key is revoked, including one that was submitted during the revocation.
      const cancelAt = raw('coalesce(cancel_at, (select k.revoked_at from api_keys k where k.id = batches.api_key))');
      const free = { open: true, $or: [{ holder }, { heldUntil: { $lte: at } }] };
      await em.nativeUpdate(Batch, free, { holder, heldUntil: until, cancelAt });
      return (await em.find(Batch, { open: true, holder }, { orderBy: { createdAt: 'asc', id: 'asc' } })).map(batchRow);
    },
    async cancelBatch(id, at) {
      await orm.em.fork().nativeUpdate(Batch, { id, open: true, cancelAt: null }, { cancelAt: at });
    },
    async recordBatchResults(batch, results) {
      if (results.length === 0) return;
      const rows = results.map((result) => ({ batch, ...result, body: storableText(result.body) }));
      await orm.em.fork().upsertMany(BatchResult, rows, { onConflictAction: 'ignore' });
    },
    async answeredLines(batch) {
      const rows = await orm.em.fork().find(BatchResult, { batch }, { orderBy: { line: 'asc' }, fields: ['line', 'failed'] });
      return rows.map(({ line, failed }) => ({ line, failed }));
    },
    async batchResults(batch, after, limit) {
      const rows = await orm.em.fork().find(BatchResult, { batch, line: { $gt: after } }, { orderBy: { line: 'asc' }, limit });
      return rows.map(({ line, failed, body }) => ({ line, failed, body }));
    },
  };
}
