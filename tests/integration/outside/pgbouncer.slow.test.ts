import { chmod, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { sql } from 'kysely';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { realHost } from '#runtime/host.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { expectRight } from '#tests/faults/evidence.ts';
import { startAgents, startTestGrid } from '#tests/faults/grid-under-test.ts';
import { startDaemon } from '#tests/support/daemon.ts';
import { paintAlone, submitPicture } from '#tests/support/fault-job.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { type Postgres15, startPostgres15 } from '#tests/support/postgres-15.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const PICTURE = { side: 96, tile: 32, samples: 2 };

let postgres: Postgres15;
beforeAll(async () => {
  postgres = await startPostgres15();
});
afterAll(() => postgres.end());

/** The address of a PgBouncer in transaction mode with so many server connections. */
async function startPgBouncer(poolSize: number): Promise<string> {
  const folder = await temporaryFolder('pgbouncer');
  // It refuses to run as root.
  const user = process.getuid?.() === 0 ? ['--user', 'nobody'] : [];
  await chmod(folder, 0o755);
  const url = new URL(postgres.url);
  const port = await choosePort(realHost(), null);
  const [users, config] = [path.join(folder, 'users'), path.join(folder, 'pgbouncer.ini')];
  await writeFile(users, `"${url.username}" "${url.password}"\n`, { mode: 0o644 });
  const settings = { listen_addr: '127.0.0.1', listen_port: port, unix_socket_dir: '', auth_type: 'scram-sha-256', auth_file: users, pool_mode: 'transaction', default_pool_size: poolSize }; // prettier-ignore
  const lines = [
    '[databases]',
    `* = host=127.0.0.1 port=${url.port}`,
    '[pgbouncer]',
    ...Object.entries(settings).map((pair) => pair.join(' = ')),
  ];
  await writeFile(config, `${lines.join('\n')}\n`, { mode: 0o644 });
  const daemon = await startDaemon(['/usr/sbin/pgbouncer', ...user, config], port);
  onTestFinished(() => daemon.end());
  url.port = String(port);
  return url.href;
}

async function statementTimeout(url: string, options: { timeoutMs?: number } = {}): Promise<unknown> {
  const orm = await openOrm({ url, entities: [], migrations: [], log: logRecord(), ...options });
  onTestFinished(() => orm.close());
  const { rows } = await sql<{ statement_timeout: string }>`show statement_timeout`.execute(orm.em.fork().getKysely());
  return rows[0]?.statement_timeout;
}

it('the statement timeout of the lease connections does not leak to other clients of PgBouncer', async () => {
  expect(await statementTimeout(postgres.url, { timeoutMs: 20_000 })).toBe('20s');
  const pooled = await startPgBouncer(1);
  await statementTimeout(pooled, { timeoutMs: 20_000 });
  expect(await statementTimeout(pooled)).toBe('0');
});

it('two processes migrate together behind a pool of 2', async () => {
  const direct = await openOrm({ url: postgres.url, entities: [], migrations: [], log: logRecord() });
  onTestFinished(() => direct.close());
  await direct.em.getConnection().execute('create database together');
  const url = new URL(await startPgBouncer(2));
  url.pathname = '/together';
  const starters = await Promise.all([1, 2].map(() => openOrm({ url: url.href, entities, migrations, log: logRecord() })));
  for (const starter of starters) onTestFinished(() => starter.close());
  const applied = await Promise.all(starters.map((starter) => migrate(starter)));
  expect(applied.flat()).toEqual(migrations.map(({ name }) => name));
});

it('a grid migrates and runs a job through PgBouncer in transaction mode', async () => {
  const grid = await startTestGrid({ environment: { DATABASE_URL: await startPgBouncer(6) } });
  await startAgents(grid, ['a', 'b']);
  await expectRight(grid, await submitPicture(grid.client, PICTURE), await paintAlone(PICTURE));
  expect(grid.coordinator.output()).not.toMatch(/crashed|The database connection was lost|"level":"error"/);
});
