import type { AnyEntity, Constructor, EntityClass, EntitySchema, MigrationObject, Transaction } from '@mikro-orm/core';
import { Migrator, type Migration, type MigrationStorage } from '@mikro-orm/migrations';
import { defineConfig, MikroORM, type Options } from '@mikro-orm/postgresql';
import { type Kysely, sql } from 'kysely';

import { pause } from '#runtime/actor/pause.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';

import { isRetryable, READ_ONLY } from './connection-errors.ts';
import type { DatabaseLog } from './database-log.ts';
import { liftTimeLimits } from './lift-time-limits.ts';
import { checkDatabaseUrl, databaseName } from './database-url.ts';
import { type ProgressOptions, logProgress } from './migration-progress.ts';
import type { Database } from './open-database.ts';
import { prepareMarked } from './prepared-statements.ts';
import { type ClientPool, requireScram } from './require-scram.ts';

export interface OrmOptions {
  /** `Database.url` of an opened database. */
  readonly url: string;
  readonly entities: readonly (EntityClass<AnyEntity> | EntitySchema)[];
  readonly migrations: readonly (MigrationObject | Constructor<Migration>)[];
  readonly log: DatabaseLog;
  /** The `application_name` of the connections. Default: `corpgrid`. */
  readonly applicationName?: string;
  /** The maximum number of connections. Default: 10. */
  readonly poolSize?: number;
  /**
   * The timeout in ms for connecting and for each statement. A timeout also drops the connection, which TCP would otherwise keep for a
   * quarter of an hour after the server disappeared. Default: 30 s for connecting, and none for statements.
   */
  readonly timeoutMs?: number;
  /** `Database.onLost`. All connections are then closed, so that waiting statements fail. A read-only server counts as lost. */
  readonly onLost?: Database['onLost'];
}

interface PgClient {
  query(statement: unknown): Promise<{ readonly rows: readonly unknown[] }>;
  once(event: 'end', listener: () => void): void;
  /** Returns the client to the pool, or removes it if `ended` is true. */
  release(ended?: boolean): void;
  /** The backend's process id, as reported when the connection was accepted. */
  readonly processID: number;
  readonly connection: {
    readonly stream: { destroy(): void; cork(): void; uncork(): void };
    on(event: 'errorMessage', listener: (error: { code?: string }) => void): void;
  };
}

/** The part of `pg-pool` that is used here. MikroORM exposes it without types. */
interface PgPool extends ClientPool {
  on(event: 'error', listener: (error: Error) => void): void;
  on(event: 'connect' | 'acquire' | 'remove', listener: (client: PgClient) => void): void;
  on(event: 'release', listener: (error: unknown, client: PgClient) => void): void;
  /** True once `end` has been called. */
  readonly ending: boolean;
  readonly options: { readonly types: { setTypeParser(oid: number, parse: (text: string) => unknown): void } };
}

const BIGINT_TYPE_OID = 20;
/** The key of the advisory lock for migrations: "corpgrid" as a big-endian 64-bit integer. */
const MIGRATION_LOCK = 7_165_071_359_267_203_428n;
const MIGRATION_WAIT_MS = 120_000;
const LOCK_POLL_MS = 200;

/**
 * Opens MikroORM on the database. It connects at the first statement, and `orm.close()` closes all connections.
 *
 * - If an idle connection dies with its server, that is logged and the pool replaces it.
 * - `bigint` columns and `count(*)` are returned as numbers. A value above 2^53 fails the statement instead of being rounded.
 *   Raw `bigint[]` and `timestamptz` columns are still returned as strings.
 * - All URL parameters apply (`?sslmode=…`). MikroORM itself would read only host, port, user and database.
 * - There is no global entity manager: use `orm.em.fork()` for each unit of work.
 */
export async function openOrm(options: OrmOptions): Promise<MikroORM> {
  return MikroORM.init(ormConfig(options));
}

/** The configuration of `openOrm`; the MikroORM command line gets the same one. */
export function ormConfig(options: OrmOptions): Options {
  const { url, entities, migrations, log, applicationName = 'corpgrid', poolSize = 10, timeoutMs } = options;
  return defineConfig({
    dbName: databaseName(checkDatabaseUrl(url)),
    entities: [...entities],
    extensions: [Migrator],
    ensureDatabase: false,
    discovery: { warnWhenNoEntities: false },
    // SQL functions and this unlogged table exist only in migrations, so there is no entity to compare them with.
    schemaGenerator: { ignoreRoutines: true, skipTables: ['recovery_handled'] },
    migrations: { migrationsList: [...migrations], snapshot: false, silent: true },
    // Idle connections are kept for a minute: opening one takes as long as dozens of statements, but a long-idle one may be dead.
    pool: { max: poolSize, idleTimeoutMillis: 60_000 },
    driverOptions: {
      connectionString: url,
      application_name: applicationName,
      connectionTimeoutMillis: timeoutMs ?? 30_000,
      ...(timeoutMs !== undefined && { query_timeout: timeoutMs }),
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
      // Send statements without waiting for earlier results. A timeout closes the whole connection.
      pipeline: true,
      onPoolCreated: (pool: PgPool) => preparePool(pool, options),
    },
    logger: (message) => log.info({ source: 'mikro-orm' }, message),
  });
}

function preparePool(pool: PgPool, { url, log, timeoutMs = 0, onLost }: OrmOptions): void {
  requireScram(pool, url);
  pool.on('error', (error) => {
    // While the pool is ending, the server may close a connection that is still open.
    if (!pool.ending) log.warn({ error: error.message }, 'An idle database connection was lost; the pool opens another one.');
  });
  // Rows are read by key, hundreds at a time and mostly from memory; the default random_page_cost of 4 would cause table scans.
  // statement_timeout keeps a statement that timed out here from waiting for its locks on the server.
  const settings = Object.entries({ random_page_cost: 1.1, ...(timeoutMs !== 0 && { statement_timeout: timeoutMs }) })
    .map(([name, value]) => `set_config('${name}', '${value}', false)`)
    .join();
  // The process ids differ behind a pooler such as PgBouncer. Nothing is set then, because other clients share the pooler's sessions.
  pool.on('connect', (client) => {
    // Only a direct connection may use prepared statements, which `prepareMarked` enables.
    const direct = client.query(`select ${settings} where pg_backend_pid() = ${client.processID}`);
    direct.then(({ rows }) => (rows.length > 0 ? prepareMarked(client) : undefined)).catch(() => {});
  });
  // Pipelined statements leave in one write, because each write wakes the server.
  pool.on('connect', (client) => {
    const query = client.query.bind(client);
    client.query = (...args) => {
      const { stream } = client.connection;
      stream.cork();
      process.nextTick(() => stream.uncork());
      return query(...args);
    };
  });
  // The next connection resolves the address again, and so reaches the new primary.
  pool.on('connect', ({ connection }) =>
    connection.on('errorMessage', ({ code }) => {
      if (code === READ_ONLY) connection.stream.destroy();
    }),
  );
  // A connection that only reads would otherwise stay with the former primary, and return its outdated rows.
  pool.on('connect', (client) => {
    if (onLost === undefined) return;
    const readOnly = client.query("select where current_setting('transaction_read_only') = 'on'");
    readOnly.then(({ rows }) => (rows.length > 0 ? client.connection.stream.destroy() : undefined)).catch(() => {});
  });
  const open = new Set<PgClient>();
  pool.on('connect', (client) => void open.add(client));
  pool.on('remove', (client) => void open.delete(client));
  onLost?.(() => {
    for (const { connection } of open) connection.stream.destroy();
  });
  removeLostConnections(pool);
  pool.options.types.setTypeParser(BIGINT_TYPE_OID, parseInt8);
}

/**
 * Removes lost connections from the pool. MikroORM releases a transaction's connection only after the rollback, which never happens on a
 * lost connection. The pool would keep that slot occupied and hang when it is closed.
 */
function removeLostConnections(pool: PgPool): void {
  const acquired = new Set<PgClient>();
  pool.on('acquire', (client) => void acquired.add(client));
  pool.on('release', (_, client) => void acquired.delete(client));
  pool.on('connect', (client) =>
    client.once('end', () => {
      if (!acquired.has(client)) return;
      client.release(true);
      // Other callers do release the client, and the pool rejects a second release.
      client.release = () => {};
    }),
  );
}

/**
 * Parses a PostgreSQL `bigint` as a number.
 * @throws RangeError above 2^53, where numbers lose precision
 */
export function parseInt8(text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value))
    throw new RangeError(`The bigint ${text} does not fit a JavaScript number; cast it to text in the statement.`);
  return value;
}

interface MigrateOptions extends ProgressOptions {
  /** Backs up a database that has these migrations, in the transaction of the next one. Returns the text to log, or null. */
  readonly backUp?: (transaction: Kysely<unknown>, applied: string[]) => Promise<string | null>;
}

/**
 * Applies the pending migrations and returns the names of those that this call applied. With `options`, it logs how far it is. A new
 * database gets all of them in one transaction. Otherwise each commits by itself, so that an interrupted upgrade continues.
 *
 * Any number of processes may call this at once, and each needs only one connection. Every transaction takes an advisory lock, which is
 * released if its holder dies.
 * @throws GridError DATABASE if another process holds the lock for over two minutes, or the server fails meanwhile; CONFLICT if the
 * database has unknown migrations; otherwise the driver's error
 */
export async function migrate(orm: MikroORM, options?: MigrateOptions): Promise<readonly string[]> {
  const { migrator } = orm;
  const host = options?.host ?? realHost();
  const progressLog = options && logProgress(orm, options);

  /** It waits between transactions, because a waiting one would occupy a connection of a pooler. */
  async function whenLocked<T extends object>(work: LockedWork<T>): Promise<T> {
    for (const deadline = host.clock.now() + MIGRATION_WAIT_MS; host.clock.now() < deadline; await pause(host, LOCK_POLL_MS)) {
      const result = await tryLocked(orm, work);
      if (result !== null) return result;
      progressLog?.wait();
    }
    throw lockHeld();
  }

  try {
    // This creates the table of migrations. The migrator's first call takes its own connection, so it comes after that transaction.
    await whenLocked(() => storageOf(orm).getExecutedMigrations());
    progressLog?.begin(null);
    const { length: count } = await migrator.getPending();
    const applied: string[] = [];
    for (;;) {
      const step = await whenLocked(async (transaction, pid) => {
        await refuseNewer(orm);
        const pending = await migrator.getPending();
        const [next] = pending;
        if (next === undefined) return [];
        // A new database has no rows to migrate, so it gets no warning.
        const executed = (await migrator.getExecuted()).map(({ name }) => name);
        const isNew = executed.length === 0;
        progressLog?.begin(isNew ? null : { migration: next.name, number: count - pending.length + 1, count, pid });
        if (!isNew && options?.backUp !== undefined) {
          const backup = (await notedBackup(transaction, executed)) ?? (await options.backUp(transaction, executed));
          if (backup !== null && applied.length === 0) options.log.warn({}, backup);
          await noteBackup(transaction, backup !== null && pending.length > 1 ? `${next.name} ${backup}` : null);
        }
        return migrator.up({ transaction, ...(!isNew && { migrations: [next.name] }) });
      });
      if (step.length === 0) return applied;
      applied.push(...step.map(({ name }) => name));
    }
  } catch (error) {
    throw isRetryable(error) ? interrupted(error) : error;
  } finally {
    progressLog?.end();
  }
}

/**
 * Notes the backup of an unfinished upgrade, so that no process makes another one between two steps. The note starts with the name of the
 * migration with which it commits. It is a comment, because every schema can have one, and older versions ignore it.
 */
async function noteBackup(transaction: Transaction, note: string | null): Promise<void> {
  await sql`comment on table mikro_orm_migrations is ${sql.lit(note && encodeURIComponent(note))}`.execute(transaction);
}

async function notedBackup(transaction: Transaction, executed: readonly string[]): Promise<string | null> {
  const { rows } = await sql<{ note: string | null }>`select obj_description('mikro_orm_migrations'::regclass, 'pg_class') as note`.execute(
    transaction,
  );
  const start = encodeURIComponent(`${executed.at(-1)} `);
  return rows[0]?.note?.startsWith(start) === true ? decodeURIComponent(rows[0].note.slice(start.length)) : null;
}

/** `pid` is the id of the transaction's PostgreSQL process. */
type LockedWork<T> = (transaction: Transaction, pid: number) => Promise<T>;

function storageOf({ migrator }: MikroORM): MigrationStorage {
  return (migrator as Migrator).getStorage();
}

/** Runs `work` in a transaction that holds the migration lock, and in which the migrator reads its table. Null if the lock is taken. */
function tryLocked<T>(orm: MikroORM, work: LockedWork<T>): Promise<T | null> {
  return orm.em.getConnection().transactional(async (transaction) => {
    const { rows } = await sql<{ pid: number }>`
      select pg_backend_pid() as pid where pg_try_advisory_xact_lock(${MIGRATION_LOCK.toString()}::bigint)
    `.execute(transaction);
    if (rows[0] === undefined) return null;
    await liftTimeLimits(transaction);
    storageOf(orm).setMasterMigration(transaction);
    try {
      return await work(transaction, rows[0].pid);
    } finally {
      storageOf(orm).unsetMasterMigration();
    }
  });
}

/** A marker among the applied migrations while an import is in progress. A database that has it holds only part of a grid. */
export const UNFINISHED_IMPORT = 'unfinished-import';

/**
 * Refuses a database of a newer CorpGrid, because this version would miss its new kinds of rows.
 * @throws GridError CONFLICT if the database has unknown migrations or an unfinished import
 */
export async function refuseNewer(orm: MikroORM): Promise<void> {
  const known = new Set(orm.config.get('migrations').migrationsList?.map(({ name }) => name));
  const unknown = (await orm.migrator.getExecuted()).find(({ name }) => !known.has(name));
  if (unknown === undefined) return;
  if (unknown.name === UNFINISHED_IMPORT) throw unfinishedImport();
  throw new GridError('CONFLICT', `this database was written by a newer CorpGrid: migration ${unknown.name} is unknown`, {
    fix: 'use that version or a newer one; to downgrade, import the file in the folder before-upgrade into an empty database',
  });
}

export function unfinishedImport(): GridError {
  return new GridError('CONFLICT', 'this database holds only a part of a grid: its import has not finished', {
    fix: 'wait for it; if it was killed, delete what it wrote, and import again into an empty database and a new data folder',
  });
}

function lockHeld(): GridError {
  return new GridError('DATABASE', 'Another CorpGrid process has been migrating this database for more than two minutes.', {
    fix: 'Wait until it has finished, then start again; pg_locks (locktype "advisory") shows its connection.',
  });
}

function interrupted(cause: unknown): GridError {
  const why = messageOf(cause);
  return new GridError('DATABASE', `PostgreSQL failed during the database migration: ${why}`, {
    fix: 'Start again: no data is lost, and the migration continues. If it fails again, check the log, disk and memory of PostgreSQL.',
    cause,
  });
}
