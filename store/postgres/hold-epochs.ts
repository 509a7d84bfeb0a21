import { sql } from 'kysely';

import { partitionOf } from '../rules/partition.ts';
import { StaleEpoch } from '../store.ts';
import { type Database, inTransaction, type Queryable, type Tx } from './transaction.ts';

/**
 * Checks that these partitions still have these epochs, and locks them until the transaction ends. A takeover waits for the lock, and later
 * transactions see the new epoch.
 *
 * @throws StaleEpoch if another coordinator took any of them; the transaction writes nothing then
 */
export async function holdEpochs(tx: Queryable, epochs: Iterable<readonly [partition: number, epoch: number]>): Promise<void> {
  const expected = [...epochs];
  const ids = [...new Set(expected.map(([partition]) => partition))];
  const { rows } = await sql<{ id: number; epoch: number }>`
    select id, epoch from partitions where id = any(${ids}::int[]) order by id for share
  `.execute(tx);
  const held = new Map(rows.map((row) => [row.id, row.epoch]));
  for (const [partition, epoch] of expected) {
    if (held.get(partition) !== epoch) throw staleEpoch(partition, epoch, held.get(partition));
  }
}

/** Runs `work` in a transaction that first holds the epoch of the partition of a job or deployment. */
export function inEpoch<T>(db: Database, id: string, epoch: number, work: (tx: Tx) => Promise<T>): Promise<T> {
  return inTransaction(db, async (tx) => {
    await holdEpochs(tx, [[partitionOf(id), epoch]]);
    return work(tx);
  });
}

/** The error names both epochs for the stale coordinator's log. */
export function staleEpoch(partition: number, epoch: number | undefined, current: number | undefined): StaleEpoch {
  return new StaleEpoch(`Partition ${partition} is at epoch ${current ?? 'none'}; this write came with ${epoch ?? 'none'}.`);
}
