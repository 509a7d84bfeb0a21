import { type QueryExecutorProvider, sql } from 'kysely';

/** Lifts the server's time limits for one transaction, which lasts as long as the grid is large. */
export async function liftTimeLimits(tx: QueryExecutorProvider): Promise<void> {
  await sql`
    select set_config(name, '0', true) from pg_settings
    where name in ('statement_timeout', 'transaction_timeout', 'idle_in_transaction_session_timeout')
  `.execute(tx);
}
