import type { AnyEntity, Constructor, EntityClass, EntitySchema, MigrationObject } from '@mikro-orm/core';
import { Migrator, type Migration } from '@mikro-orm/migrations';
import { defineConfig, MikroORM, type Options } from '@mikro-orm/postgresql';
import { type Kysely, sql } from 'kysely';
import { GridError } from '#runtime/errors.ts';
import { isRetryable, READ_ONLY } from './connection-errors.ts';
import type { DatabaseLog } from './database-log.ts';
import { checkDatabaseUrl, databaseName } from './database-url.ts';
import { type ProgressOptions, tellProgress } from './migration-progress.ts';
import type { Database } from './open-database.ts';
import { type ClientPool, demandProof } from './proven-server.ts';

export interface OrmOptions {
  /** `Database.url` of an opened database. */
  readonly url: string;
  readonly entities: readonly (EntityClass<AnyEntity> | EntitySchema)[];
  readonly migrations: readonly (MigrationObject | Constructor<Migration>)[];
  readonly log: DatabaseLog;
  /** How the server's administrators see the connections; default `corpgrid`. */
  readonly applicationName?: string;
  /** Connections at most; default 10. At least 2, because `migrate` holds one while another one migrates. */
  readonly poolSize?: number;
  /**
   * How long in ms connecting, and each statement, may take. What takes longer fails, and its connection is dropped: a server that vanished
   * without a word would else hold both for as long as TCP believes in it, a quarter of an hour. Default: 30 s to connect, and statements
   * take what they take.
   */
  readonly answerMs?: number;
  /** `Database.onLost`: all connections are ended then, and the statements that wait on them fail instead of waiting on. */
  readonly onLost?: Database['onLost'];
}

interface PgClient {
  query(text: string): Promise<unknown>;
  once(event: 'end', listener: () => void): void;
  /** Back into the pool, or `true`: out of it. */
  release(ended?: boolean): void;
  /** Of the server's process, as the other end named it when it accepted the connection. */
  readonly processID: number;
  readonly connection: {
    readonly stream: { destroy(): void };
    on(event: 'errorMessage', listener: (error: { code?: string }) => void): void;
  };
}

/** The part of `pg-pool` that is used here; MikroORM hands it out without its types. */
interface PgPool extends ClientPool {
  on(event: 'error', listener: (error: Error) => void): void;
  on(event: 'connect' | 'acquire' | 'remove', listener: (client: PgClient) => void): void;
  on(event: 'release', listener: (error: unknown, client: PgClient) => void): void;
  /** True from the call that ends it. */
  readonly ending: boolean;
  readonly options: { readonly types: { setTypeParser(oid: number, parse: (text: string) => unknown): void } };
}

const INT8 = 20;
/** "corpgrid" in a big-endian 64-bit integer: the advisory lock that all starters of CorpGrid agree on. */
const MIGRATION_LOCK = 7_165_071_359_267_203_428n;
const MIGRATION_WAIT = '120s';

/**
 * MikroORM on the given database. It connects with the first statement; `orm.close()` ends all connections.
 *
 * - The pool outlives its connections: an idle one that dies with its server is logged and replaced, never a crash.
 * - `bigint` columns and `count(*)` come as numbers, and a value above 2^53 rejects its statement instead of being rounded.
 *   (Raw `bigint[]` columns still come as texts, `timestamptz` too.)
 * - All settings of the address count (`?sslmode=…`); MikroORM itself would read only host, port, user and database.
 * - There is no global entity manager: `orm.em.fork()` for each unit of work.
 */
export async function openOrm(options: OrmOptions): Promise<MikroORM> {
  return MikroORM.init(ormConfig(options));
}

/** The configuration of `openOrm`; the MikroORM command line gets the same one. */
export function ormConfig(options: OrmOptions): Options {
  const { url, entities, migrations, log, applicationName = 'corpgrid', poolSize = 10, answerMs } = options;
  return defineConfig({
    dbName: databaseName(checkDatabaseUrl(url)),
    entities: [...entities],
    extensions: [Migrator],
    ensureDatabase: false,
    discovery: { warnWhenNoEntities: false },
    // Functions stand in migrations, and in no entity that they could be compared with.
    schemaGenerator: { ignoreRoutines: true },
    migrations: { migrationsList: [...migrations], snapshot: false, silent: true },
    // A new connection takes as long as dozens of statements, and it is work that was in a hurry that would wait for it. But one that rests for
    // long may have died without a word.
    pool: { max: Math.max(2, poolSize), idleTimeoutMillis: 60_000 },
    driverOptions: {
      connectionString: url,
      application_name: applicationName,
      connectionTimeoutMillis: answerMs ?? 30_000,
      ...(answerMs !== undefined && { query_timeout: answerMs }),
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
      // Statements are sent as they come, and not each after the answer to the one before it. A connection on which one times out is ended.
      pipeline: true,
      onPoolCreated: (pool: PgPool) => preparePool(pool, options),
    },
    logger: (message) => log.info({ source: 'mikro-orm' }, message),
  });
}

function preparePool(pool: PgPool, { url, log, answerMs = 0, onLost }: OrmOptions): void {
  demandProof(pool, url);
  pool.on('error', (error) => {
    // A pool has ended before its last connection has: the server may cut that one.
    if (!pool.ending) log.warn({ error: error.message }, 'An idle database connection was lost; the pool opens another one.');
  });
  // Rows are read by their keys, hundreds at a time, and mostly from memory. With the default of 4 whole tables are read instead.
  // And nothing that was given up here goes on waiting for its locks there.
  const settings = Object.entries({ random_page_cost: 1.1, ...(answerMs !== 0 && { statement_timeout: answerMs }) })
    .map(([name, value]) => `set_config('${name}', '${value}', false)`)
    .join();
  // A pooler such as PgBouncer names a process id of its own. It shares sessions, so a setting would apply to its other clients instead.
  pool.on('connect', (client) => void client.query(`select ${settings} where pg_backend_pid() = ${client.processID}`).catch(() => {}));
  // The next connection resolves the address again, and so reaches the new primary.
  pool.on('connect', ({ connection }) =>
    connection.on('errorMessage', ({ code }) => {
      if (code === READ_ONLY) connection.stream.destroy();
    }),
  );
  const open = new Set<PgClient>();
  pool.on('connect', (client) => void open.add(client));
  pool.on('remove', (client) => void open.delete(client));
  onLost?.(() => {
    for (const { connection } of open) connection.stream.destroy();
  });
  takeBackLost(pool);
  pool.options.types.setTypeParser(INT8, parseInt8);
}

/**
 * A transaction that MikroORM begins, such as that of a migration, gives its connection back once it is rolled back, and on a lost connection
 * nothing is. A pool has its place taken then, and waits for it at its own end, for ever.
 */
function takeBackLost(pool: PgPool): void {
  const lent = new Set<PgClient>();
  pool.on('acquire', (client) => void lent.add(client));
  pool.on('release', (_, client) => void lent.delete(client));
  pool.on('connect', (client) =>
    client.once('end', () => {
      if (!lent.has(client)) return;
      client.release(true);
      // Others do give it back, and the pool would call that an error.
      client.release = () => {};
    }),
  );
}

/** PostgreSQL's `bigint` as a number. @throws RangeError above 2^53, where numbers have gaps */
export function parseInt8(text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value))
    throw new RangeError(`The bigint ${text} does not fit a JavaScript number; cast it to text in the statement.`);
  return value;
}

/**
 * Applies the migrations that the database has not seen, all or none, and answers their names. `progress`: where to say how far it is.
 *
 * Any number of processes may call this at once: an advisory lock lets one work, the others wait and then find nothing to
 * do. The lock belongs to a transaction, so the death of its holder frees it.
 * @throws GridError DATABASE when another process holds the lock for more than two minutes, or the server fails meanwhile; CONFLICT when the
 * database has seen migrations that are not in the list; the driver's error otherwise
 */
export async function migrate(orm: MikroORM, progress?: ProgressOptions): Promise<readonly string[]> {
  const kysely = orm.em.fork().getKysely();
  const told = progress && tellProgress(orm, progress);
  try {
    return await kysely.transaction().execute(async (transaction) => {
      await sql`select set_config('lock_timeout', ${MIGRATION_WAIT}, true)`.execute(transaction);
      if (!(await takesLock(transaction))) {
        told?.wait();
        await waitForLock(transaction);
      }
      await refuseNewer(orm);
      told?.begin((await orm.migrator.getPending()).length);
      const applied = await orm.migrator.up();
      return applied.map((migration) => migration.name);
    });
  } catch (error) {
    throw isRetryable(error) ? interrupted(error) : error;
  } finally {
    told?.end();
  }
}

/** Only if nobody has it. */
async function takesLock(transaction: Kysely<unknown>): Promise<boolean> {
  const tried = sql<{ taken: boolean }>`select pg_try_advisory_xact_lock(${MIGRATION_LOCK.toString()}::bigint) as taken`;
  return (await tried.execute(transaction)).rows[0]?.taken === true;
}

async function waitForLock(transaction: Kysely<unknown>): Promise<void> {
  try {
    await sql`select pg_advisory_xact_lock(${MIGRATION_LOCK.toString()}::bigint)`.execute(transaction);
  } catch (error) {
    throw isLockTimeout(error) ? lockHeld(error) : error;
  }
}

/** Stands among the migrations of a database while a grid is imported into it: whoever finds it there has a part of a grid. */
export const UNFINISHED_IMPORT = 'unfinished-import';

/**
 * An older CorpGrid would not see the rows that only a newer one knows, and take the others for all that there are.
 * @throws GridError CONFLICT when the database has seen migrations that are not in the list, or an import that did not end
 */
export async function refuseNewer(orm: MikroORM): Promise<void> {
  const known = new Set(orm.config.get('migrations').migrationsList?.map(({ name }) => name));
  const unknown = (await orm.migrator.getExecuted()).find(({ name }) => !known.has(name));
  if (unknown === undefined) return;
  if (unknown.name === UNFINISHED_IMPORT) {
    throw new GridError('CONFLICT', 'this database holds only a part of a grid: its import has not finished', {
      fix: 'wait for it; if it was killed, import again into an empty database and a new data folder',
    });
  }
  throw new GridError('CONFLICT', `this database was written by a newer CorpGrid: migration ${unknown.name} is unknown`, {
    fix: 'use that version or a newer one; to downgrade, import an export from before the update into an empty database',
  });
}

function isLockTimeout(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === '55P03';
}

function lockHeld(cause: unknown): GridError {
  return new GridError('DATABASE', 'Another CorpGrid process has been migrating this database for more than two minutes.', {
    fix: 'Wait until it has ended and start again; pg_locks (locktype "advisory") names its connection.',
    cause,
  });
}

function interrupted(cause: unknown): GridError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new GridError('DATABASE', `PostgreSQL failed during the database migration: ${why}`, {
    fix: 'Start again: no data is lost, and all steps are repeated. If it fails again, check the log, disk and memory of PostgreSQL.',
    cause,
  });
}
