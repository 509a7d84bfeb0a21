import { sql } from 'kysely';

import type { Database, Tx } from './transaction.ts';

/** Runs `work`, and cancels the transaction's statement if the signal is aborted meanwhile. @throws the signal's reason */
export async function cancelOnAbort<T>(db: Database, tx: Tx, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
  if (signal === undefined) return work();
  const [own] = (await sql<{ pid: number; start: string }>`select pg_backend_pid() as pid, now()::text as start`.execute(tx)).rows;
  signal.throwIfAborted();
  // By then the connection may serve another transaction.
  const cancelling = sql`select pg_cancel_backend(pid) from pg_stat_activity where pid = ${own?.pid} and xact_start = ${own?.start}::timestamptz`;
  let cancelled: Promise<unknown> | undefined;
  const cancel = (): void => void (cancelled = cancelling.execute(db).catch(() => undefined));
  signal.addEventListener('abort', cancel);
  try {
    return await work();
  } catch (error) {
    throw cancelled === undefined ? error : signal.reason;
  } finally {
    signal.removeEventListener('abort', cancel);
  }
}
