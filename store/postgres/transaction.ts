import { CompiledQuery, type Kysely, type QueryExecutor, type QueryExecutorProvider, type RawBuilder } from 'kysely';

export type Database = Kysely<unknown>;
/** Where a statement runs: the pool, or one transaction. */
export type Queryable = QueryExecutorProvider;

/**
 * One transaction. The server runs its statements in the order in which they were sent. What is sent without a wait for the answer before it
 * costs no way to the server and back.
 */
export interface Tx extends Queryable {
  /**
   * Sends a statement whose answer says nothing. Should the server refuse it, the transaction fails, at the latest when it would be committed.
   * Only with values that always reach the server: texts, numbers, bytes, and arrays of these.
   */
  send(statement: RawBuilder<unknown>): void;
}

/**
 * Lock order of all verbs: partitions by id, shards by id, the job. Whoever waits holds only what stands earlier, so they
 * do not wait in a circle. PostgreSQL still may end a transaction that it cannot order (serialization failure) or that
 * met a statement locking several rows by itself (beats): nothing of it was written, so it is simply run again.
 */
const TRIES = 5;
const RUN_AGAIN = new Set(['40001', '40P01']);

type Isolation = 'read committed' | 'repeatable read';

/**
 * Runs `work` in one transaction, again when PostgreSQL rolled it back for the sake of others.
 *
 * Every statement of `read committed` sees what was committed before *it* began: locks, then a new statement for what
 * the locks protect. `repeatable read` gives one view to all of them, for reading much that belongs together.
 */
export async function inTransaction<T>(db: Database, work: (tx: Tx) => Promise<T>, isolation: Isolation = 'read committed'): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await runOnce(db.getExecutor(), work, isolation);
    } catch (error) {
      if (tries === TRIES || !isRolledBackForOthers(error)) throw error;
    }
  }
}

/** Kysely's own transactions wait for the answer to each statement, the first and the last included. */
function runOnce<T>(pool: QueryExecutor, work: (tx: Tx) => Promise<T>, isolation: Isolation): Promise<T> {
  return pool.provideConnection(async (connection) => {
    const sent: Promise<unknown>[] = [];
    const send = (answer: Promise<unknown>): void => {
      // Heard below, when all have been sent.
      answer.catch(() => {});
      sent.push(answer);
    };
    const control = (statement: string) => connection.executeQuery(CompiledQuery.raw(statement));
    const executor = pool.withConnectionProvider({ provideConnection: (consumer) => consumer(connection) });
    const tx: Tx = { getExecutor: () => executor, send: (statement) => send(statement.execute(tx)) };
    send(control(`start transaction isolation level ${isolation}`));
    try {
      const result = await work(tx);
      // After a statement that failed PostgreSQL takes this for a rollback, and says no error.
      send(control('commit'));
      for (const answer of sent) await answer;
      return result;
    } catch (error) {
      await control('rollback');
      // What was sent before may have failed first; then the error in hand says only that the transaction was over.
      for (const answer of sent) await answer;
      throw error;
    }
  });
}

function isRolledBackForOthers(error: unknown): boolean {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' && RUN_AGAIN.has(error.code);
}
