import { MikroORM } from '@mikro-orm/postgresql';
import { Kysely, PostgresDialect, type PostgresPoolClient, type RawBuilder, sql } from 'kysely';
import copyStreams, { type CopyToStreamQuery } from 'pg-copy-streams';

import { liftTimeLimits } from '#runtime/database/lift-time-limits.ts';
import { type ClientPool, requireScram } from '#runtime/database/require-scram.ts';

import type { Database } from '../postgres/transaction.ts';

/** The only connection of an export or a backup, so that a small pool in front of PostgreSQL keeps one for the coordinator. */
export interface DumpConnection {
  readonly db: Database;
  /** Is aborted when the connection breaks, which releases its locks. */
  readonly lost: AbortSignal;
  /**
   * Ends the present transaction and begins a read-only one. With `repeatable read` it has a snapshot.
   *
   * @param first a statement without parameters that follows at once, in the same message; the result is whether it returned a row
   */
  begin(isolation: 'read committed' | 'repeatable read', first?: RawBuilder<unknown>): Promise<boolean>;
  /** Passes on the rows of a query with one text column and no parameters, as lines. A value must have no control character but the tab. */
  copyOut(query: RawBuilder<unknown>, take: (bytes: Buffer) => Promise<void>): Promise<void>;
}

/** The part of `pg` that is used here. MikroORM exposes it without types. */
interface PgClient {
  query(statement: string | CopyToStreamQuery, parameters?: readonly unknown[]): Promise<unknown>;
  on(event: 'error', listener: (error: Error) => void): void;
  release(destroy: boolean): void;
  readonly connection: { readonly stream: { destroy(): void } };
}

/** Connects to the database of `orm` outside its pool, whose pipelined connections cannot run COPY. `signal` ends the connection. */
export async function withDumpConnection<T>(
  orm: MikroORM,
  signal: AbortSignal | undefined,
  use: (connection: DumpConnection) => Promise<T>,
): Promise<T> {
  await using ends = new AsyncDisposableStack();
  const driverOptions = orm.config.get<'driverOptions', { readonly connectionString: string }>('driverOptions');
  const onPoolCreated = (pool: ClientPool): void => requireScram(pool, driverOptions.connectionString);
  const driver = new MikroORM({
    dbName: orm.config.get('dbName', ''),
    entities: [],
    discovery: { warnWhenNoEntities: false },
    ensureDatabase: false,
    driverOptions: { ...driverOptions, pipeline: false, onPoolCreated },
    logger: () => undefined,
  });
  ends.defer(() => driver.close(true));
  const pool = (await driver.em.getConnection().getNativeClient()) as unknown as { connect(): Promise<PgClient> };
  const client = await pool.connect();
  // The running statement, or else the next one, reports a lost connection.
  const lost = new AbortController();
  client.on('error', (error) => lost.abort(error));
  const disconnect = (): void => client.connection.stream.destroy();
  signal?.addEventListener('abort', disconnect);
  try {
    signal?.throwIfAborted();
    return await use(connectionOf(client, lost.signal));
  } catch (error) {
    signal?.throwIfAborted();
    throw error;
  } finally {
    // The server would release a lock only a moment after the connection has closed.
    await client.query('rollback').catch(() => {});
    signal?.removeEventListener('abort', disconnect);
    client.release(true);
  }
}

function connectionOf(client: PgClient, lost: AbortSignal): DumpConnection {
  const held = { query: client.query.bind(client), release() {} } as unknown as PostgresPoolClient;
  const db = new Kysely<unknown>({ dialect: new PostgresDialect({ pool: { connect: async () => held, async end() {}, options: {} } }) });
  let isBegun = false;
  return {
    db,
    lost,
    async begin(isolation, first = sql`select`) {
      // Compiling a query takes longer than it saves here, and parallel workers would take the cores of the grid's own queries.
      const results = (await client.query(`
        ${isBegun ? 'rollback;' : ''} begin isolation level ${isolation} read only;
        set local jit = off; set local max_parallel_workers_per_gather = 0; ${first.compile(db).sql}
      `)) as { readonly rowCount: number }[];
      isBegun = true;
      await liftTimeLimits(db);
      return results.at(-1)?.rowCount !== 0;
    },
    async copyOut(query, take) {
      // No value has this delimiter or quote, so CSV leaves the values as they are. The text format would double each backslash.
      const stream = copyStreams.to(`copy (${query.compile(db).sql}) to stdout (format csv, delimiter e'\\x01', quote e'\\x02')`);
      stream.on('error', () => stream.destroy());
      void client.query(stream);
      let failure: { readonly error: unknown } | undefined;
      for await (const bytes of stream as AsyncIterable<Buffer>) {
        // After a failure the rest is discarded, because the connection takes no other statement until the COPY has ended.
        if (failure === undefined) await take(bytes).catch((error: unknown) => void (failure = { error }));
      }
      if (failure !== undefined) throw failure.error;
    },
  };
}
