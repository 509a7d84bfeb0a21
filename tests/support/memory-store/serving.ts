import { spentInputOf } from '#store/rules/batch-input.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { BatchResultRow, BatchRow } from '#store/rows.ts';
import type { UsageRow, UsageSum } from '#store/usage.ts';
import type { Store } from '#store/store.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';
import { addTokens } from './usage-totals.ts';

type Serving = Pick<
  Store,
  | 'recordUsage' | 'usageSums' | 'modelsFirstSeen'
  | 'setKeyLimits' | 'keyLimits' | 'saveFile' | 'findFile' | 'listFiles' | 'deleteFile'
  | 'reviseRequests' | 'requestRevisions'
  | 'saveBatch' | 'updateBatch' | 'findBatch' | 'listBatches' | 'holdBatches' | 'cancelBatch' | 'recordBatchResults' | 'answeredLines' | 'batchResults'
>; // prettier-ignore

export const UNLIMITED = { requestsPerMinute: null, tokensPerMinute: null, monthlyTokens: null };

const newestFirst = (a: { id: string; createdAt: number }, b: { id: string; createdAt: number }): number =>
  b.createdAt - a.createdAt || (a.id < b.id ? 1 : -1);

function batchRow(row: (BatchRow & { holder: string | null; heldUntil: number; risk: number }) | null): BatchRow | null {
  if (row === null) return null;
  const { holder: _holder, heldUntil: _heldUntil, risk: _risk, ...batch } = row;
  return batch;
}

/** Fewer tokens than any real entry has. */
const NOTHING = { promptTokens: -1, completionTokens: 0 };

function tokensOf({ promptTokens, completionTokens }: Pick<UsageRow, 'promptTokens' | 'completionTokens'>): number {
  return promptTokens + completionTokens;
}

function sums(tables: Tables, { tenant, apiKey, from, to }: Parameters<Store['usageSums']>[0]): UsageSum[] {
  const groups = new Map<string, UsageSum>();
  for (const u of tables.usage.values()) {
    if (u.at < from || u.at >= to || (tenant !== null && u.tenant !== tenant) || (apiKey !== null && u.apiKey !== apiKey)) continue;
    const name = [u.tenant, u.apiKey, u.model].join('\0');
    const { requests = 0, promptTokens = 0, completionTokens = 0 } = groups.get(name) ?? {};
    groups.set(name, {
      tenant: u.tenant,
      apiKey: u.apiKey,
      model: u.model,
      requests: requests + u.requests,
      promptTokens: promptTokens + u.promptTokens,
      completionTokens: completionTokens + u.completionTokens,
    });
  }
  return [...groups].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, sum]) => sum);
}

function revisionsOf({ requestRevisions }: Tables, tenant: string, requests: readonly string[]): Record<string, string> {
  const known = requests.filter((request) => requestRevisions.has(`${tenant} ${request}`));
  return Object.fromEntries(known.map((request) => [request, requestRevisions.get(`${tenant} ${request}`) ?? '']));
}

/** Each method is one statement, and locks the same rows as in PostgreSQL. */
export function servingMethods(connection: Connection, tables: Tables): Serving {
  const write = (
    method: string,
    id: string,
    change: (tx: Parameters<Parameters<Connection['transaction']>[1]>[0]) => void,
  ): Promise<void> =>
    connection.transaction(method, async (tx) => {
      await tx.statement();
      await tx.lock('serving', [id], 'update');
      change(tx);
    });
  const resultsOf = (batch: string): BatchResultRow[] =>
    [...tables.batchResults]
      .filter(([name]) => name.startsWith(`${batch} `))
      .map(([, result]) => ({ ...result }))
      .sort((a, b) => a.line - b.line);
  return {
    recordUsage: (usage) =>
      connection.transaction('recordUsage', async (tx) => {
        await tx.statement();
        const largest = new Map<string, UsageRow>();
        for (const row of usage) if (tokensOf(row) > tokensOf(largest.get(row.id) ?? NOTHING)) largest.set(row.id, row);
        const rows = [...largest.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
        for (const { id } of rows) await tx.lock('usage', [id], 'update');
        for (const row of rows) {
          const known = tables.usage.get(row.id);
          if (tokensOf(row) <= tokensOf(known ?? NOTHING)) continue;
          const { tenant, apiKey, model, at } = known ?? row;
          const stored = { ...row, tenant, apiKey, model, at };
          tx.put(tables.usage, row.id, stored);
          if (known !== undefined) addTokens(tx, tables, known, -1);
          addTokens(tx, tables, stored, 1);
        }
      }),
    usageSums: (query) => connection.read('usageSums', () => sums(tables, query)),
    modelsFirstSeen: (models) =>
      connection.read('modelsFirstSeen', () => models.map(({ name, sha256 }) => tables.modelsFirstSeen.get(`${sha256} ${name}`) ?? 0)),

    setKeyLimits: (key, limits) =>
      write('setKeyLimits', `limits ${key}`, (tx) =>
        tx.put(tables.keyLimits, key, { ...(tables.keyLimits.get(key) ?? UNLIMITED), ...limits }),
      ),
    keyLimits: (key) => connection.read('keyLimits', () => ({ ...(tables.keyLimits.get(key) ?? UNLIMITED) })),

    saveFile: (file) =>
      write('saveFile', file.id, (tx) => {
        if ((tables.files.get(file.id) ?? null) !== null) throw new Error(`File ${file.id} already exists.`);
        tx.put(tables.files, file.id, { ...file, filename: storableText(file.filename) });
      }),
    findFile: (id) => connection.read('findFile', () => tables.files.get(id) ?? null),
    listFiles: (tenant) =>
      connection.read('listFiles', () =>
        [...tables.files.values()]
          .filter((file) => file !== null)
          .filter((file) => file.tenant === tenant)
          .sort(newestFirst),
      ),
    deleteFile: (id) =>
      connection.transaction('deleteFile', async (tx) => {
        await tx.statement();
        await tx.lock('serving', [id], 'update');
        if ((tables.files.get(id) ?? null) === null) return false;
        tx.put(tables.files, id, null);
        return true;
      }),

    saveBatch: (batch) =>
      write('saveBatch', batch.id, (tx) => {
        const { holder = null, heldUntil = 0, cancelAt = null, suspicion = 0, risk = 0 } = tables.batches.get(batch.id) ?? {};
        tx.put(tables.batches, batch.id, { ...batch, body: storableText(batch.body), holder, heldUntil, cancelAt, suspicion, risk });
      }),
    updateBatch: (id, holder, update) =>
      connection.transaction('updateBatch', async (tx) => {
        await tx.statement();
        await tx.lock('serving', [id], 'update');
        const batch = tables.batches.get(id);
        if (batch?.holder !== holder) return false;
        tx.put(tables.batches, id, { ...batch, ...update, body: storableText(update.body ?? batch.body) });
        const input = spentInputOf(update);
        if (input !== undefined) tx.put(tables.files, input, null);
        return true;
      }),
    findBatch: (id) => connection.read('findBatch', () => batchRow(tables.batches.get(id) ?? null)),
    listBatches: (tenant, limit) =>
      connection.read('listBatches', () =>
        [...tables.batches.values()]
          .filter((batch) => batch.tenant === tenant)
          .sort(newestFirst)
          .slice(0, limit)
          .map(({ id, apiKey, owner }) => ({ id, tenant, apiKey, owner })),
      ),
    holdBatches: (holder, at, until) =>
      connection.transaction('holdBatches', async (tx) => {
        await tx.statement();
        const free = () => [...tables.batches.values()].filter((batch) => batch.open && (batch.holder === holder || batch.heldUntil <= at));
        await tx.lock(
          'serving',
          free()
            .map(({ id }) => id)
            .sort(),
          'update',
        );
        // Rows may have changed during the wait for the locks.
        const mine = free();
        const revokedAt = new Map(Array.from(tables.apiKeys.values(), (key) => [key.id, key.revokedAt]));
        const held = mine.map((batch) => ({
          ...batch,
          holder,
          heldUntil: until,
          suspicion: batch.suspicion + (batch.holder === holder ? 0 : batch.risk),
          risk: until > at && batch.holder === holder ? batch.risk : 0,
          cancelAt: batch.cancelAt ?? revokedAt.get(batch.apiKey) ?? null,
        }));
        for (const batch of held) tx.put(tables.batches, batch.id, batch);
        return held.sort((a, b) => newestFirst(b, a)).flatMap((batch) => batchRow(batch) ?? []);
      }),
    cancelBatch: (id, at) =>
      write('cancelBatch', id, (tx) => {
        const batch = tables.batches.get(id);
        if (batch?.open === true && batch.cancelAt === null) tx.put(tables.batches, id, { ...batch, cancelAt: at });
      }),
    reviseRequests: (tenant, requests, revision) =>
      write('reviseRequests', `revisions ${tenant}`, (tx) => {
        for (const request of requests) tx.put(tables.requestRevisions, `${tenant} ${request}`, revision);
      }),
    requestRevisions: (tenant, requests) => connection.read('requestRevisions', () => revisionsOf(tables, tenant, requests)),
    recordBatchResults: (batch, results) =>
      write('recordBatchResults', `results ${batch}`, (tx) => {
        for (const result of results) {
          const name = `${batch} ${result.line}`;
          if (!tables.batchResults.has(name)) tx.put(tables.batchResults, name, { ...result, body: storableText(result.body) });
        }
      }),
    answeredLines: (batch) => connection.read('answeredLines', () => resultsOf(batch).map(({ line, failed }) => ({ line, failed }))),
    batchResults: (batch, after, { results, bytes }) =>
      connection.read('batchResults', () => {
        const page: BatchResultRow[] = [];
        let size = 0;
        for (const result of resultsOf(batch).filter(({ line }) => line > after)) {
          if (page.push(result) === results || (size += Buffer.byteLength(result.body)) >= bytes) break;
        }
        return page;
      }),
  };
}
