import { type BackoffOptions, backoffMs } from '#runtime/actor/backoff.ts';
import type { Host } from '#runtime/actor/host.ts';

import type { SqlClient } from './sql-client.ts';

/**
 * Detects the loss and the return of the database with one idle connection of its own.
 *
 * States: `connected` → (the connection ends) → `lost` → (a new connection passes the check) → `connected`. `closed` is final. Nothing is
 * persisted. A server that disappears silently closes no connection, so remote servers are pinged. A crashed backend also shows up here,
 * because PostgreSQL then drops all connections while its main process keeps running.
 */
export interface ConnectionWatch {
  /** Calls `callback` each time the database is lost. Returns a function that unsubscribes. */
  onLost(callback: () => void): () => void;
  /** Calls `callback` each time the database is back. Returns a function that unsubscribes. */
  onBack(callback: () => void): () => void;
  /** Lets the process exit while the database is connected. It also stops the pings, so a silent loss is no longer detected. */
  unref(): void;
  close(): Promise<void>;
}

interface WatchOptions {
  readonly host: Host;
  /** An open, verified connection to the database. */
  readonly first: SqlClient;
  /** Opens another connection. Rejects if the database is unavailable or is the wrong one. */
  readonly connect: () => Promise<SqlClient>;
  readonly backoff?: BackoffOptions;
  /** The server is on another machine, and so can disappear without closing its connections. */
  readonly remote?: boolean;
  /** The ping for a remote server. A rejection counts as a loss. Default: `select 1`. */
  readonly check?: (client: SqlClient) => Promise<unknown>;
}

const BACKOFF: BackoffOptions = { minMs: 50, maxMs: 1_000, jitter: 0.2 };
const PING_MS = 5_000;
/** The ping timeout. It is longer than any event loop stall of a healthy process. */
const PONG_MS = 10_000;

const selectOne = (client: SqlClient): Promise<unknown> => client.query('select 1');

export function watchConnection({
  host,
  first,
  connect,
  backoff = BACKOFF,
  remote = false,
  check = selectOne,
}: WatchOptions): ConnectionWatch {
  const lostListeners = new Set<() => void>();
  const backListeners = new Set<() => void>();
  let client: SqlClient | undefined;
  let timer: { cancel(): void } | undefined;
  let connecting: Promise<void> = Promise.resolve();
  let closed = false;
  let referenced = true;

  const watchClient = (next: SqlClient): void => {
    client = next;
    if (!referenced) next.unref();
    next.onEnd(() => {
      if (closed || client !== next) return;
      client = undefined;
      timer?.cancel();
      void next.close();
      for (const callback of lostListeners) callback();
      retry(1);
    });
    ping(next);
  };
  const ping = (open: SqlClient): void => {
    // A timer would keep the process from exiting.
    if (!remote || !referenced) return;
    timer = host.scheduler.after(PING_MS, () => {
      timer = host.scheduler.after(PONG_MS, () => void open.close());
      check(open).then(
        () => {
          if (closed || client !== open) return;
          timer?.cancel();
          ping(open);
        },
        () => open.close(),
      );
    });
  };
  const retry = (failures: number): void => {
    timer = host.scheduler.after(
      backoffMs(failures, backoff, () => host.random()),
      () => {
        connecting = connect().then(onReconnected, () => {
          if (!closed) retry(failures + 1);
        });
      },
    );
  };
  const onReconnected = async (next: SqlClient): Promise<void> => {
    if (closed) return next.close();
    watchClient(next);
    for (const callback of backListeners) callback();
  };

  watchClient(first);
  return {
    onLost: (callback) => subscribe(lostListeners, callback),
    onBack: (callback) => subscribe(backListeners, callback),
    unref() {
      referenced = false;
      if (client === undefined) return;
      timer?.cancel();
      client.unref();
    },
    async close() {
      closed = true;
      timer?.cancel();
      await connecting;
      await client?.close();
    },
  };
}

function subscribe(callbacks: Set<() => void>, callback: () => void): () => void {
  // The wrapper lets one function subscribe twice.
  const own = (): void => callback();
  callbacks.add(own);
  return () => void callbacks.delete(own);
}
