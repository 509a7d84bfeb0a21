import type { Host } from '#runtime/actor/host.ts';
import { realHost } from '#runtime/host.ts';

import { type ConnectionWatch, watchConnection } from './connection-watch.ts';
import type { DatabaseLog } from './database-log.ts';
import { serverName } from './database-url.ts';
import { type EmbeddedServer, startEmbedded } from './embedded/embedded-server.ts';
import { connectExternal, refuseReadOnly } from './external-database.ts';
import type { SqlClient } from './sql-client.ts';

/** A running PostgreSQL server. When it is lost, statements in progress fail (see `withDatabaseRetry`). */
export interface Database extends Pick<ConnectionWatch, 'onLost' | 'onBack'> {
  /** The URL for `openOrm`. It contains the password, so never log it. It stays valid when the server restarts. */
  readonly url: string;
  /** `given` is an external server, named by `DATABASE_URL`. */
  readonly kind: 'embedded' | 'given';
  /** Lets the process exit while the database is open. An embedded server exits with it. */
  unref(): void;
  /** Stops an embedded server, which closes its other connections. An external server keeps running. Safe to call twice. */
  close(): Promise<void>;
}

export interface DatabaseOptions {
  /** The embedded server keeps its data in `pg18/` in this folder, which is created if it is missing. */
  readonly dataFolder: string;
  /** An external server to use instead of the embedded one: `DATABASE_URL`. */
  readonly url?: string | undefined;
  /** Refuses an external server that is read-only at the start, and treats it as lost if it becomes so later, as after a failover. */
  readonly writable?: boolean;
  readonly log: DatabaseLog;
  readonly host?: Host;
}

/**
 * Opens the grid's database: the external one at `url`, or an embedded PostgreSQL 18 in `dataFolder`.
 *
 * The embedded server is started, restarted on the same port if it dies, and stopped by `close`. On Linux it exits with the calling thread,
 * so call this from the main thread.
 * @throws GridError BAD_CONFIGURATION for a malformed URL; DATABASE if the server cannot be started or reached, is too old, or the data
 * folder is in use by another process
 */
export async function openDatabase({ dataFolder, url, writable = false, log, host = realHost() }: DatabaseOptions): Promise<Database> {
  if (url !== undefined) {
    const connect = () => connectExternal(url, { writable });
    const check = (client: SqlClient) => refuseReadOnly(client, serverName(new URL(url)));
    const watch = watchConnection({ host, first: await connect(), connect, remote: true, ...(writable && { check }) });
    return opened(url, watch, log);
  }
  const server = await startEmbedded({ dataFolder, log, host });
  try {
    const connect = () => server.connect();
    const watch = watchConnection({ host, first: await connect(), connect });
    return opened(server.url, watch, log, server);
  } catch (error) {
    await server.stop();
    throw error;
  }
}

function opened(url: string, watch: ConnectionWatch, log: DatabaseLog, server?: EmbeddedServer): Database {
  const kind = server === undefined ? 'given' : 'embedded';
  watch.onLost(() => log.warn({ kind }, 'The database connection was lost; waiting to reconnect.'));
  watch.onBack(() => log.info({ kind }, 'The database is back.'));
  let closed: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    await watch.close();
    await server?.stop();
  };
  return {
    url,
    kind,
    onLost: (callback) => watch.onLost(callback),
    onBack: (callback) => watch.onBack(callback),
    unref() {
      watch.unref();
      server?.unref();
    },
    close: () => (closed ??= close()),
  };
}
