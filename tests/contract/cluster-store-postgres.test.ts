import { sql, type Kysely } from 'kysely';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { NodeIncarnation } from '#runtime/cluster/cluster-store.ts';
import { startLease } from '#runtime/cluster/lease.ts';
import { connectionName, createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { openOrm } from '#runtime/database/orm.ts';
import { connectSql, type SqlClient } from '#runtime/database/sql-client.ts';
import { realHost } from '#runtime/host.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { startProxy } from '#tests/support/proxy.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { clusterStoreContract, type OpenedNodes } from './cluster-store.contract.ts';
import { type Databases, openDatabases } from './store-databases.ts';

let databases: Databases;
beforeAll(async () => {
  databases = await openDatabases();
});
afterAll(() => databases.close());

/** Opens a connection to the database of `db`, with a node's application name. */
async function connectAs(node: string, db: Kysely<unknown>): Promise<SqlClient> {
  const { rows } = await sql<{ name: string }>`select current_database() as name`.execute(db);
  const url = new URL(databases.url);
  url.pathname = `/${rows[0]?.name}`;
  const connection = await connectSql(url.href, 10_000);
  await connection.query(`set application_name = '${connectionName(node)}'`);
  return connection;
}

async function open(): Promise<OpenedNodes & { db: Kysely<unknown> }> {
  const { orm, close } = await databases.reused();
  const db = orm.em.fork().getKysely<unknown>();
  return {
    db,
    store: createPostgresClusterStore(db),
    // The server's clock cannot be set, so the stored deadlines are moved instead.
    async pass(ms) {
      await sql`update cluster_nodes set lease_until = lease_until - ${ms}::int * interval '1 ms'`.execute(db);
    },
    close,
  };
}

describe('the PostgreSQL cluster store', () => {
  clusterStoreContract(open);

  it.each([
    ['is declared dead', async ({ store }: OpenedNodes, incarnation: NodeIncarnation) => void (await store.expire(incarnation))],
    ['let its lease expire', ({ pass }: OpenedNodes) => pass(10_000)],
  ])('terminates the transactions of a node that %s, so that they do not lock its partitions for ever', async (_how, die) => {
    const opened = await open();
    const { db, store, close } = opened;
    onTestFinished(close);
    const node = { id: 'frozen', address: 'http://a', host: 'h', publicKey: '00'.repeat(32), weight: 1, reach: { rank: 1, peers: [] } };
    const frozen = await store.join(node, 10_000);
    const survivor = await store.join({ ...node, id: 'survivor', address: 'http://b' }, 60_000);
    await store.takeOver(frozen, [1]);
    const connection = await connectAs('frozen', db);
    await connection.query('begin');
    await connection.query('select * from partitions where id = 1 for share');
    await die(opened, frozen);
    expect([...(await store.takeOver(survivor, [1])).keys()]).toEqual([1]);
    await connection.close();
  });

  it('keeps the connections of a new incarnation when the previous one is declared dead late', async () => {
    const { db, store, close } = await open();
    onTestFinished(close);
    const node = { id: 'again', address: 'http://a', host: 'h', publicKey: '00'.repeat(32), weight: 1, reach: { rank: 1, peers: [] } };
    const first = await store.join(node, 60_000);
    expect(await store.expire(first)).toBe(true);
    const connection = await connectAs('again', db);
    onTestFinished(() => connection.close());
    await store.join(node, 60_000);
    expect(await store.expire(first)).toBe(false);
    expect(await connection.query('select 1 as one')).toEqual([{ one: 1 }]);
  });

  it('locks the replaced incarnations in the global order at a join, to avoid a deadlock', async () => {
    const { db, store, close } = await open();
    onTestFinished(close);
    const node = { address: 'http://x', host: 'h', publicKey: '00'.repeat(32), weight: 1, reach: { rank: 1, peers: [] } };
    // Insert them in reverse order.
    for (const id of ['c', 'b']) await store.join({ ...node, id, address: id }, 60_000);
    await sql`update cluster_nodes set address = 'http://x'`.execute(db);
    await store.join({ ...node, id: 'a', address: 'a' }, 60_000);
    const other = await connectAs('other', db);
    onTestFinished(() => other.close());
    const lock = (id: string): Promise<unknown> => other.query(`select id from cluster_nodes where id = '${id}' for update nowait`);
    await other.query('begin');
    await lock('a');
    const joined = store.join({ ...node, id: 'a' }, 60_000);
    await waitUntil('the second transaction waits for the first', async () => {
      const { rows } = await sql`select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`.execute(
        db,
      );
      return rows.length > 0;
    });
    expect(await lock('b')).toEqual([{ id: 'b' }]);
    expect(await lock('c')).toEqual([{ id: 'c' }]);
    await other.query('commit');
    expect(await joined).toMatchObject({ id: 'a', incarnation: 2 });
    expect(await store.nodes()).toHaveLength(1);
  });

  it('renews a lease as soon as a server that disappeared silently is back', async () => {
    const { db, close } = await open();
    onTestFinished(close);
    const { rows } = await sql<{ name: string }>`select current_database() as name`.execute(db);
    const proxy = await startProxy(databases.url);
    onTestFinished(() => proxy.close());
    const url = new URL(databases.url);
    url.port = new URL(proxy.url).port;
    url.pathname = `/${rows[0]?.name}`;
    const orm = await openOrm({ url: url.href, entities: [], migrations: [], log: logRecord(), poolSize: 2, timeoutMs: 500 });
    onTestFinished(() => orm.close(true));
    const store = createPostgresClusterStore(orm.em.fork().getKysely<unknown>());
    const host = realHost();
    const since = host.clock.now();
    const incarnation = await store.join(
      { id: 'a', address: 'http://a', host: 'h', publicKey: '00'.repeat(32), weight: 1, reach: { rank: 1, peers: [] } },
      60_000,
    );
    const lease = startLease({
      host,
      since,
      ttlMs: 2_000,
      renewMs: 100,
      marginMs: 0,
      renew: () => store.renew(incarnation, 60_000),
      onOverdue: () => undefined,
      onHeld: () => undefined,
      onLost: () => undefined,
      onFailure: () => undefined,
    });
    onTestFinished(() => lease.stop());
    proxy.swallow();
    await waitUntil('the lease is overdue', () => lease.state === 'overdue');
    proxy.repair();
    await waitUntil('the lease is held again', () => lease.state === 'held', 30_000);
  });
});
