import type { AccessLogMethods, NewAuditEvent } from '#store/access-log.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

export function insertAuditEvents(tx: Transaction, tables: Tables, events: readonly NewAuditEvent[]): void {
  for (const { actor, target, ...event } of events) {
    if (tables.auditEvents.has(event.requestId)) continue;
    const stored = { ...event, actor: actor && storableText(actor), target: target && storableText(target) };
    tx.put(tables.auditEvents, event.requestId, { ...stored, id: ++tables.auditEventIds });
  }
}

export function accessLogMethods(connection: Connection, tables: Tables): AccessLogMethods {
  return {
    recordAuditEvents: (events) =>
      connection.transaction('recordAuditEvents', async (tx) => {
        await tx.statement();
        insertAuditEvents(tx, tables, events);
      }),
    auditEvents: ({ from = -Infinity, before = Infinity, action = '', failed = false, limit, ...wanted }) =>
      connection.read('auditEvents', () =>
        [...tables.auditEvents.values()]
          .filter((event) => event.at >= from && event.id < before)
          .filter((event) => event.action.toLowerCase().includes(action.toLowerCase()) && (!failed || event.status >= 400))
          .filter((event) => (['tenant', 'keyId', 'target'] as const).every((f) => wanted[f] === undefined || wanted[f] === event[f]))
          .sort((a, b) => b.id - a.id)
          .slice(0, limit),
      ),
    pruneAuditEvents: (before, keep) =>
      connection.transaction('pruneAuditEvents', async (tx) => {
        await tx.statement();
        for (const { id, at, requestId } of tables.auditEvents.values())
          if (at < before || id <= tables.auditEventIds - keep) tx.remove(tables.auditEvents, requestId);
      }),
    createSignInCode: (code) =>
      connection.transaction('createSignInCode', async (tx) => {
        await tx.statement();
        tx.put(tables.signInCodes, code.hash, { encryptedKey: null, ...code, name: storableText(code.name) });
      }),
    findSignInCode: (hash, at) =>
      connection.read('findSignInCode', () => {
        const code = tables.signInCodes.get(hash);
        return code !== undefined && code.expiresAt > at ? code : null;
      }),
    takeSignInCode: (hash, at) =>
      connection.transaction('takeSignInCode', async (tx) => {
        await tx.statement();
        await tx.lock('token', [hash], 'update');
        const code = tables.signInCodes.get(hash);
        if (code === undefined || code.expiresAt <= at) return null;
        tx.remove(tables.signInCodes, hash);
        return code;
      }),
    startRequest: (hash, at, since) =>
      connection.transaction('startRequest', async (tx) => {
        await tx.statement();
        await tx.lock('token', [hash], 'update');
        const found = tables.repeatableRequests.get(hash);
        const earlier = found !== undefined && found.startedAt >= since ? found : null;
        for (const [other, { startedAt }] of tables.repeatableRequests)
          if (startedAt < since && other !== hash) tx.remove(tables.repeatableRequests, other);
        if (earlier === null) tx.put(tables.repeatableRequests, hash, { startedAt: at, encryptedResponse: null });
        return earlier;
      }),
    endRequest: (hash, encryptedResponse) =>
      connection.transaction('endRequest', async (tx) => {
        await tx.statement();
        const row = tables.repeatableRequests.get(hash);
        if (row && encryptedResponse !== null) tx.put(tables.repeatableRequests, hash, { ...row, encryptedResponse });
        else if (row) tx.remove(tables.repeatableRequests, hash);
      }),
    pruneSignIns: (at) =>
      connection.transaction('pruneSignIns', async (tx) => {
        await tx.statement();
        for (const { hash, expiresAt } of tables.signInCodes.values()) if (expiresAt <= at) tx.remove(tables.signInCodes, hash);
        const used = new Set([...tables.usage.values(), ...tables.batches.values()].map(({ apiKey }) => apiKey));
        for (const [hash, { id, session, cli, expiresAt = Infinity }] of tables.apiKeys)
          if (session === true && cli !== true && expiresAt <= at && !used.has(id)) tx.remove(tables.apiKeys, hash);
      }),
  };
}
