import { rm } from 'node:fs/promises';
import path from 'node:path';

import { CLUSTER_TIMEOUT_MS, connectionName, createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { createCommitQueue } from '#runtime/database/commit-queue.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { isKeyDamaged, shareKey } from '#runtime/identity/keys.ts';
import type { Change, Outcome } from '#store/changes.ts';
import { backUpBeforeUpgrade } from '#store/dump/upgrade-backup.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { readGridSeed } from '#store/postgres/cluster-secret.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { trackStore } from '#store/tracked-store.ts';

import { guardDatabaseDisk } from './guard-database-disk.ts';
import { openObjects } from './open-objects.ts';
import { openPresence } from './open-presence.ts';
import { DATABASE_TRIES, createRetrying } from './outage-retry.ts';
import type { Startup } from './startup.ts';
import { requireTlsChoice } from './tls-choice.ts';
import { openTls, renewTls } from './tls.ts';

/** The most changes in one commit. */
const COMMIT_BATCH = 500;
const COMMIT_DELAY_MS = 10;

export type Storage = Awaited<ReturnType<typeof openStorage>>;

/** Opens what outlives a coordinator: the database, the keys, the objects and the presence store. */
export async function openStorage(startup: Startup) {
  const { coordinatorId, dataFolder, host, log, shutdown } = startup;
  const database = await openDatabase({ dataFolder, url: startup.databaseUrl, writable: true, log });
  shutdown.add('database', () => database.close());
  const connection = { url: database.url, log, applicationName: connectionName(coordinatorId) };
  const orm = await openOrm({ ...connection, entities, migrations, onLost: (callback) => database.onLost(callback) });
  shutdown.add('orm', () => orm.close());
  await migrate(orm, { log, host, backUp: (tx, schema) => backUpBeforeUpgrade(tx, schema, startup) });
  const db = orm.em.fork().getKysely<unknown>();
  const postgres = createPostgresStore(orm);
  const { store, idle } = trackStore(database.kind === 'embedded' ? guardDatabaseDisk(postgres, db, startup) : postgres);
  shutdown.add('store', idle);
  // All coordinators share one grid key, which agents and receipts rely on.
  let seed: Uint8Array = new Uint8Array();
  const keys = path.join(dataFolder, 'keys');
  if (isKeyDamaged(keys, 'grid') && (await readGridSeed(db)) !== undefined) {
    log.warn({ file: path.join(keys, 'grid.key') }, 'the key file is damaged, and is written again from the database');
    await rm(path.join(keys, 'grid.key'));
  }
  const key = await shareKey(keys, 'grid', async (offered) => (seed = await store.gridKeySeed(offered)));
  await requireTlsChoice(startup, orm);
  const tls = await openTls(startup, seed, host.clock.wall());
  const renewCertificate = tls && ((): Promise<boolean> => renewTls(startup, seed, host.clock.wall(), tls));
  // A separate connection pool, so that a lease renewal never waits behind other queries.
  const leases = await openOrm({ ...connection, entities: [], migrations: [], poolSize: 2, timeoutMs: CLUSTER_TIMEOUT_MS });
  shutdown.add('lease connections', () => leases.close());
  const membership = trackStore(createPostgresClusterStore(leases.em.fork().getKysely<unknown>()));
  shutdown.add('leases', membership.idle);
  // Connects now, because a slow machine can miss this pool's short timeout while the actors start. A failure shows at the next query.
  await membership.store.nodes().catch(() => undefined);
  const commitQueue = createCommitQueue<Change, Outcome>({
    host,
    commit: (batch) => store.commit(batch),
    maxBatch: COMMIT_BATCH,
    maxDelayMs: COMMIT_DELAY_MS,
    attempts: DATABASE_TRIES,
  });
  shutdown.add('commit queue', () => commitQueue.close());
  const { objects, serve, close } = await openObjects({ s3: startup.s3, dataFolder, store, clock: host.clock, log });
  shutdown.add('objects', close);
  const presence = await openPresence({ redisUrl: startup.redisUrl, store, host, log, coordinator: coordinatorId });
  shutdown.add('presence', () => presence.close());
  const over = new AbortController();
  shutdown.add('database retries', () => over.abort());
  const retrying = createRetrying({ host, log, over: over.signal });
  const services = { store, commitQueue, objects, presence, key, log, retrying };
  return { services, database, orm, tls, renewCertificate, membership: membership.store, serveObject: serve };
}
