import type { WorkingSet, ShardUnderChange } from '#store/rules/shard-rules.ts';
import { newReputation, type ReputationUnderChange } from '#store/rules/reputation-rules.ts';
import type { ReputationRow } from '#store/rows.ts';
import type { Change } from '#store/changes.ts';
import type { Store } from '#store/store.ts';
import type { MemoryAudit, Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

const nameOf = (app: string, device: string): string => `${app} ${device}`;

export function reputationMethods(connection: Connection, tables: Tables): Pick<Store, 'reputations' | 'pardon'> {
  return {
    reputations: (of) =>
      connection.read('reputations', () =>
        [...tables.reputations.values()]
          .filter((row) => ('app' in of ? row.app === of.app : row.device === of.device))
          .filter(({ device }) => !('withoutRetired' in of) || isListed(tables, device))
          .map((row): ReputationRow => ({ ...row }))
          .sort((a, b) => (nameOf(a.app, a.device) < nameOf(b.app, b.device) ? -1 : 1)),
      ),
    pardon: (device, app, at) =>
      connection.transaction('pardon', async (tx) => {
        await tx.statement();
        // PostgreSQL commits this statement by itself, so the lock of the device is not held while the next one waits.
        const known = tables.devices.get(device);
        if (known) tx.set(known, { row: { ...known.row, pardons: { ...known.row.pardons, [app]: at } } });
        await tx.statement();
        await tx.lock('reputation', [nameOf(app, device)], 'no key update');
        const reputation = tables.reputations.get(nameOf(app, device));
        if (reputation === undefined || reputation.quarantine === null) return false;
        tx.set(reputation, newReputation(device, app, at));
        return true;
      }),
  };
}

/** Locks the reputations that a batch of changes may update. Updates become visible through `write`. */
export async function lockReputations(
  tx: Transaction,
  tables: Tables,
  changes: readonly Change[],
): Promise<{ reputation: WorkingSet['reputation']; write(): void }> {
  const wanted = new Map<string, ReputationUnderChange>();
  for (const change of changes) {
    if (change.type !== 'vote' || change.reputationUpdates === undefined) continue;
    const { app, updates } = change.reputationUpdates;
    for (const { device } of updates) wanted.set(nameOf(app, device), newReputation(device, app, change.vote.at));
  }
  const copies = new Map<string, ReputationUnderChange>();
  if (wanted.size > 0) {
    await tx.statement();
    await tx.lock('reputation', [...wanted.keys()].sort(), 'no key update');
    // As in PostgreSQL, missing rows are created even if the batch ends up not updating them.
    for (const [name, made] of wanted) if (!tables.reputations.has(name)) copies.set(name, made);
  }
  return {
    reputation: (device, app, at) => {
      const name = nameOf(app, device);
      let copy = copies.get(name);
      if (copy === undefined) {
        const row = tables.reputations.get(name);
        copies.set(name, (copy = row === undefined ? newReputation(device, app, at) : { ...row }));
      }
      return copy;
    },
    write() {
      for (const [name, copy] of copies) {
        const row = tables.reputations.get(name);
        if (row === undefined) tx.put(tables.reputations, name, copy);
        else tx.set(row, copy);
      }
    },
  };
}

/** Applies a batch's audit changes: adds new audits, and closes a shard's open one. */
export function auditsUnderChange(tx: Transaction, tables: Tables): WorkingSet['audit'] {
  const opened = new Map<number, MemoryAudit>();
  return (shard: ShardUnderChange, change) => {
    let ofShard = tables.audits.get(shard.id);
    if (ofShard === undefined) tables.audits.set(shard.id, (ofShard = []));
    if ('opened' in change) {
      const audit = { job: shard.job, index: shard.index, reason: change.opened, openedAt: change.at, wrong: null };
      opened.set(shard.id, audit);
      tx.append(ofShard, audit);
      return;
    }
    const open = opened.get(shard.id) ?? ofShard.findLast((row) => row.wrong === null);
    if (open !== undefined) tx.set(open, { wrong: [...new Set(change.wrong)] });
  };
}

export function isListed({ devices }: Tables, device: string): boolean {
  return devices.has(device) && devices.get(device)?.row.retired !== true;
}
