import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import net from 'node:net';
import path from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';
import { prepareCluster } from '#runtime/database/embedded/cluster.ts';
import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { connectToOwn } from '#runtime/database/embedded/identity.ts';
import { readPostmasterPid } from '#runtime/database/embedded/postmaster-pid.ts';
import { postgresIn } from '#runtime/database/embedded/processes.ts';
import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { launchWithPgCtl } from '#runtime/database/embedded/server-process.ts';
import { type Database, openDatabase } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { realHost } from '#runtime/host.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Opens a database for the current test, and checks afterwards that no process of it is left. */
async function open(dataFolder: string): Promise<Database> {
  const database = await openDatabase({ dataFolder, log: logRecord() });
  onTestFinished(async () => {
    await database.close();
    expect(await postgresIn(clusterFolder(dataFolder).data)).toEqual([]);
  });
  return database;
}

async function query<Row extends object>(url: string, statement: string): Promise<readonly Row[]> {
  const client = await connectSql(url, 30_000);
  try {
    return await client.query<Row>(statement);
  } finally {
    await client.close();
  }
}

it('a first start creates a cluster in a private folder, and its data persists', async () => {
  const root = await temporaryFolder('first');
  const dataFolder = path.join(root, 'data');
  const database = await open(dataFolder);
  expect(database.kind).toBe('embedded');
  const [settings] = await query(
    database.url,
    `select current_setting('server_version') as version, current_setting('fsync') as fsync, current_setting('data_checksums') as checksums,
      current_setting('listen_addresses') as listens, current_setting('password_encryption') as passwords, current_setting('server_encoding') as encoding`,
  );
  expect(settings).toEqual({
    version: expect.stringMatching(/^18\.\d+$/),
    fsync: 'on',
    checksums: 'on',
    listens: '127.0.0.1',
    passwords: 'scram-sha-256',
    encoding: 'UTF8',
  });
  expect((await stat(dataFolder)).mode & 0o777).toBe(0o700);
  expect((await stat(path.join(dataFolder, 'pg18.secret'))).mode & 0o777).toBe(0o600);
  expect(await readFile(path.join(dataFolder, 'pg18', 'pg_hba.conf'), 'utf8')).not.toMatch(/^(local|host)[^#]*\b(trust|md5|peer)\b/m);
  await query(database.url, 'create table kept (value int); insert into kept values (42)');
  await database.close();

  const left = await readdir(dataFolder);
  expect(left.toSorted()).toEqual(['pg18', 'pg18.json', 'pg18.log', 'pg18.secret']);
  expect(await readPostmasterPid(path.join(dataFolder, 'pg18'))).toBeNull();
  await expect(connectSql(database.url, 30_000)).rejects.toMatchObject({ code: 'ECONNREFUSED' });

  const again = await open(dataFolder);
  expect(again.url, 'the same port and password').toBe(database.url);
  expect(await query(again.url, 'select value from kept')).toEqual([{ value: 42 }]);
});

it.runIf(process.platform === 'linux')('the server keeps no shared memory in /dev/shm, which a logout would clear', async () => {
  const dataFolder = await temporaryFolder('logout');
  const { url } = await open(dataFolder);
  const client = await connectSql(url, 30_000);
  // The statistics of many tables need more than the preallocated shared memory.
  await client.query("do $$ begin for i in 1..600 loop execute 'create table t' || i || ' as select 1 as one'; end loop; end $$");
  const pids = await postgresIn(clusterFolder(dataFolder).data);
  const maps = await Promise.all(pids.map((pid) => readFile(`/proc/${pid}/maps`, 'utf8').catch(() => '')));
  expect(maps.join('')).toContain('/postgres');
  expect(maps.join('')).not.toContain('/dev/shm/');
  await client.close();
});

it('a wrong password is refused', async () => {
  const { url } = await open(await temporaryFolder('password'));
  const wrong = new URL(url);
  wrong.password = 'wrong';
  await expect(connectSql(wrong.href, 30_000)).rejects.toMatchObject({ code: '28P01' });
});

it('a wrong password file is named in the error, and nothing is left running', async () => {
  const dataFolder = await temporaryFolder('secret');
  await (await open(dataFolder)).close();
  const secret = path.join(dataFolder, 'pg18.secret');
  const right = await readFile(secret, 'utf8');
  await writeFile(secret, 'something else');
  await expect(openDatabase({ dataFolder, log: logRecord() })).rejects.toMatchObject({ code: 'DATABASE', path: secret });
  expect(await postgresIn(path.join(dataFolder, 'pg18'))).toEqual([]);
  await writeFile(secret, right);
  await (await open(dataFolder)).close();
  await writeFile(secret, '');
  await open(dataFolder);
  expect(await readFile(secret, 'utf8')).toMatch(/^[0-9a-f]{48}$/);
});

it('a missing database, as on an unmounted disk, is not replaced by an empty one', async () => {
  const dataFolder = await temporaryFolder('unmounted');
  const first = await open(dataFolder);
  await query(first.url, 'create table kept as select 3 as value');
  await first.close();
  const data = path.join(dataFolder, 'pg18');
  await rename(data, `${data}.elsewhere`);
  await expect(openDatabase({ dataFolder, log: logRecord() })).rejects.toMatchObject({
    code: 'DATABASE',
    path: data,
    fix: expect.stringContaining(`delete ${path.join(dataFolder, 'pg18.json')} to start with an empty database`),
  });
  await rename(`${data}.elsewhere`, data);
  const again = await open(dataFolder);
  expect(await query(again.url, 'select value from kept')).toEqual([{ value: 3 }]);
  await again.close();
  await rename(data, `${data}.elsewhere`);
  await rm(path.join(dataFolder, 'pg18.json'));
  expect(await query((await open(dataFolder)).url, "select to_regclass('kept') as kept")).toEqual([{ kept: null }]);
});

it('the files of another major version are refused with both versions named', async () => {
  const dataFolder = await temporaryFolder('version');
  await (await open(dataFolder)).close();
  const file = path.join(dataFolder, 'pg18', 'PG_VERSION');
  await writeFile(file, '17\n');
  await expect(openDatabase({ dataFolder, log: logRecord() })).rejects.toMatchObject({
    code: 'DATABASE',
    message: expect.stringMatching(/PostgreSQL 17.*PostgreSQL 18/),
    fix: expect.stringContaining('export'),
  });
  expect(await readdir(dataFolder)).not.toContain('pg18.owner');
  await writeFile(file, '18\n');
  await open(dataFolder);
});

it('a file that is not a cluster is refused and left unchanged', async () => {
  const dataFolder = await temporaryFolder('other');
  await writeFile(path.join(dataFolder, 'pg18'), 'my notes');
  await expect(openDatabase({ dataFolder, log: logRecord() })).rejects.toMatchObject({ code: 'DATABASE' });
  expect(await readFile(path.join(dataFolder, 'pg18'), 'utf8')).toBe('my notes');
});

it('the partial cluster of an interrupted first start is created again', async () => {
  const dataFolder = await temporaryFolder('half');
  await mkdir(path.join(dataFolder, 'pg18.new'));
  await writeFile(path.join(dataFolder, 'pg18.new', 'PG_VERSION'), '18\n');
  const database = await open(dataFolder);
  expect(await query(database.url, 'select 1 as one')).toEqual([{ one: 1 }]);
  expect(await readdir(dataFolder)).not.toContain('pg18.new');
});

it('a server that cannot start says why, with the lines of its log', async () => {
  const dataFolder = await temporaryFolder('broken');
  await (await open(dataFolder)).close();
  const file = path.join(dataFolder, 'pg18', 'postgresql.conf');
  const right = await readFile(file, 'utf8');
  await writeFile(file, 'no_such_setting = on\n');
  await expect(openDatabase({ dataFolder, log: logRecord() })).rejects.toMatchObject({
    code: 'DATABASE',
    message: expect.stringContaining('unrecognized configuration parameter "no_such_setting"'),
    path: path.join(dataFolder, 'pg18.log'),
  });
  await writeFile(file, right);
});

it('another port is chosen if the previous one is taken', async () => {
  const dataFolder = await temporaryFolder('port');
  const first = await open(dataFolder);
  await first.close();
  const { port } = new URL(first.url);
  const outsider = net.createServer().listen(Number(port), '127.0.0.1');
  await new Promise((resolve) => outsider.once('listening', resolve));
  onTestFinished(() => new Promise<void>((resolve) => outsider.close(() => resolve())));
  const second = await open(dataFolder);
  expect(new URL(second.url).port).not.toBe(port);
  expect(await query(second.url, 'select 1 as one')).toEqual([{ one: 1 }]);
});

it('a data folder has one owner, and other tools can get its URL', async () => {
  const dataFolder = await temporaryFolder('owner');
  expect(await runningUrl(dataFolder)).toBeNull();
  const database = await open(dataFolder);
  await expect(openDatabase({ dataFolder, log: logRecord() })).rejects.toMatchObject({
    code: 'DATABASE',
    message: expect.stringContaining('in use'),
  });
  expect(await runningUrl(dataFolder)).toBe(database.url);
  await database.close();
  expect(await runningUrl(dataFolder)).toBeNull();
});

it('close ends other connections, reports no loss, and may be called twice', async () => {
  const dataFolder = await temporaryFolder('close');
  const database = await open(dataFolder);
  const other = await connectSql(database.url, 30_000);
  const cut = new Promise<void>((resolve) => other.onEnd(resolve));
  const seen: string[] = [];
  database.onLost(() => seen.push('lost'));
  await Promise.all([database.close(), database.close()]);
  await cut;
  await other.close();
  expect(seen).toEqual([]);
});

it('pg_ctl, which starts the server on Windows, passes on all settings and reports a failed start with the log', async () => {
  const host = realHost();
  const cluster = await prepareCluster(clusterFolder(await temporaryFolder('pg ctl')), {});
  const port = await choosePort(host, cluster.state.port);
  await expect(launchWithPgCtl({ cluster, port: 70_000, host })).rejects.toThrow(/did not start.*70000/s);
  const server = await launchWithPgCtl({ cluster, port, host });
  onTestFinished(() => server.stop());
  const client = await connectToOwn(cluster, port);
  const settings = await client.query(
    "select current_setting('log_line_prefix') as prefix, current_setting('unix_socket_directories') as sockets",
  );
  await client.close();
  expect([settings, await postgresIn(cluster.data)]).toEqual([[{ prefix: '%m [%p] ', sockets: '' }], expect.arrayContaining([server.pid])]);
});
