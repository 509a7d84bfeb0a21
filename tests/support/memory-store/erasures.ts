import type { ErasureReason } from '#contract/api/erasures.ts';

import { erasedEvent } from '#store/erasure-events.ts';
import { eraseOrderOf, type ErasureMethods, type ErasureRow } from '#store/erasures.ts';
import { insertAuditEvents } from './access-log.ts';
import { attemptsOfShard, type MemoryErasure, type MemoryJob, type Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

export function orderErasure(tx: Transaction, tables: Tables, { row, shards }: MemoryJob, reason: ErasureReason, at: number): void {
  const devices = new Map(tables.erasures.get(row.id)?.devices);
  const leased = shards.flatMap((shard) => attemptsOfShard(tables, shard).map(({ device }) => device));
  for (const device of [...leased, ...(tables.seededJobs.get(row.id) ?? [])]) {
    // An earlier confirmation belongs to an earlier job of the same id.
    if ((devices.get(device) ?? -Infinity) < row.submittedAt) devices.set(device, null);
  }
  tx.put(tables.erasures, row.id, { id: row.id, tenant: row.tenant, reason, scope: null, orderedAt: at, devices });
}

/** For a transaction that has ended this job. */
export function eraseAfterJob(tx: Transaction, tables: Tables, job: MemoryJob, at: number): void {
  if (tables.tenantPolicies.get(job.row.tenant)?.eraseAfterJob === true) orderErasure(tx, tables, job, 'job-ended', at);
}

function rowOf({ id, tenant, reason, orderedAt, devices }: MemoryErasure): ErasureRow {
  const open = [...devices].flatMap(([device, at]) => (at === null ? [device] : [])).sort();
  return { id, tenant, reason, orderedAt, confirmed: devices.size - open.length, open };
}

export function erasureMethods(connection: Connection, tables: Tables): ErasureMethods {
  const sorted = (direction: 1 | -1): MemoryErasure[] =>
    [...tables.erasures.values()].sort((a, b) => direction * (a.orderedAt - b.orderedAt) || (a.id < b.id ? -1 : 1));
  const write = (method: string, change: (tx: Transaction) => void): Promise<void> =>
    connection.transaction(method, async (tx) => {
      await tx.statement();
      change(tx);
    });

  return {
    orderJobErasure: (id, at) =>
      write('orderJobErasure', (tx) => {
        const job = tables.jobs.get(id);
        if (job !== undefined && job.row.finishedAt !== null) orderErasure(tx, tables, job, 'requested', at);
      }),
    noteSeed: (id, device) =>
      connection.transaction('noteSeed', async (tx) => {
        await tx.statement();
        const isOpen = tables.jobs.get(id)?.row.finishedAt === null;
        if (isOpen) tx.put(tables.seededJobs, id, [...(tables.seededJobs.get(id) ?? []), device]);
        return isOpen;
      }),
    orderScopeErasure: ({ id, scope }, device, at) =>
      write('orderScopeErasure', (tx) => {
        if (tables.erasures.has(id)) return;
        const devices = new Map([[device, null]]);
        tx.put(tables.erasures, id, { id, tenant: scope.tenant, reason: 'left-pool', scope, orderedAt: at, devices });
      }),
    openErasures: (devices, limit) =>
      connection.read('openErasures', () => {
        const all = sorted(1);
        const open = devices.map((device) => [device, all.filter((one) => one.devices.get(device) === null).slice(0, limit)] as const);
        return new Map(
          open.flatMap(([device, own]) => (own.length === 0 ? [] : [[device, own.map(({ id, scope }) => eraseOrderOf(id, scope))]])),
        );
      }),
    confirmErasures: (device, ids, at) =>
      connection.transaction('confirmErasures', async (tx) => {
        await tx.statement();
        // One row has the confirmations of all devices.
        await tx.lock('erasure', ids.toSorted(), 'update');
        for (const id of ids) {
          const one = tables.erasures.get(id);
          if (one?.devices.get(device) !== null) continue;
          const changed = { ...one, devices: new Map(one.devices).set(device, at) };
          tx.put(tables.erasures, id, changed);
          const row = rowOf(changed);
          if (row.open.length === 0) insertAuditEvents(tx, tables, [erasedEvent(row, at)]);
        }
      }),
    listErasures: ({ id, tenant, device, open, limit }) =>
      connection.read('listErasures', () => {
        const concerns = ({ devices }: MemoryErasure): boolean =>
          (device === undefined && open !== true) ||
          [...devices].some(([each, at]) => each === (device ?? each) && (open !== true || at === null));
        const found = sorted(-1).filter((one) => one.id === (id ?? one.id) && one.tenant === (tenant ?? one.tenant) && concerns(one));
        return found.slice(0, limit).map(rowOf);
      }),
    erasureConfirmations: (id) =>
      connection.read('erasureConfirmations', () => {
        return new Map([...(tables.erasures.get(id)?.devices ?? [])].flatMap(([device, at]) => (at === null ? [] : [[device, at]])));
      }),
    pruneErasures: (before) =>
      write('pruneErasures', (tx) => {
        const mayConfirm = (device: string): boolean =>
          (tables.devices.get(device)?.row.state ?? 'revoked') !== 'revoked' && !tables.devices.get(device)?.row.retired;
        for (const one of sorted(1)) if (one.orderedAt < before && !rowOf(one).open.some(mayConfirm)) tx.remove(tables.erasures, one.id);
      }),
  };
}
