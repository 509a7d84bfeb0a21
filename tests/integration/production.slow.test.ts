import { execFile } from 'node:child_process';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { request } from 'node:https';
import path from 'node:path';
import { promisify } from 'node:util';

import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3';
import { io } from 'socket.io-client';
import { expect, it, onTestFinished } from 'vitest';

import type { AuditEvent } from '#contract/api/access.ts';
import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { realHost } from '#runtime/host.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { startDaemon } from '#tests/support/daemon.ts';
import { startRedis } from '#tests/support/redis-server.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { startS3 } from '#tests/support/s3-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Runs the nginx configuration of deploy/ and the commands of docs/operate/backup.md as they are written. */

const ROOT = path.resolve(import.meta.dirname, '../..');
const quiet = { info() {}, warn() {}, error() {} };

async function sharedServers(folder: string): Promise<Record<string, string>> {
  const database = await openDatabase({ dataFolder: folder, log: quiet });
  onTestFinished(() => database.close());
  const redis = await startRedis();
  onTestFinished(() => redis.end());
  const s3 = await startS3();
  onTestFinished(() => s3.end());
  const { endpoint, region, bucket, accessKeyId, secretAccessKey } = s3.settings;
  const admin = new S3Client({ endpoint, region, forcePathStyle: true, credentials: { accessKeyId, secretAccessKey } });
  await admin.send(new CreateBucketCommand({ Bucket: bucket })).finally(() => admin.destroy());
  const store = { S3_ENDPOINT: endpoint, S3_BUCKET: bucket, S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
  return { DATABASE_URL: database.url, REDIS_URL: redis.url, ...store };
}

async function startNginx(folder: string, coordinators: readonly string[]) {
  const [port, { caFile, certFile, keyFile }] = [await choosePort(realHost(), null), await writeCompanyCertificate(folder)];
  const site = (await readFile(path.join(ROOT, 'deploy/nginx.conf'), 'utf8'))
    .replaceAll(/10\.0\.0\.1([12]):7070/g, (_, n: string) => new URL(coordinators[Number(n) - 1] ?? '').host)
    .replace('listen 443', `listen 127.0.0.1:${port}`)
    .replace('/etc/ssl/grid.pem', certFile)
    .replace('/etc/ssl/grid.key', keyFile);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${folder}/${name};`).join('');
  const file = path.join(folder, 'nginx.conf');
  await writeFile(file, `daemon off; master_process off; pid ${folder}/pid; events {} http { access_log off; ${temporary}\n${site} }`);
  const nginx = await startDaemon([process.env['CORPGRID_NGINX'] ?? 'nginx', '-e', 'stderr', '-c', file], port);
  onTestFinished(() => nginx.end());
  return { url: `https://127.0.0.1:${port}`, caFile };
}

it('two coordinators behind nginx record the client’s address, and work goes on when one of them dies', async () => {
  const folder = await temporaryFolder('nginx');
  const grid = await startTestGrid({ environment: await sharedServers(folder), more: ['--trust-proxy', '127.0.0.1'] });
  const second = await grid.joinCoordinator({ folder: 'second' });
  const { url, caFile } = await startNginx(folder, [grid.url, second.url]);
  const environment = { CORPGRID_URL: url, CORPGRID_KEY: grid.adminKey, NODE_EXTRA_CA_CERTS: caFile };
  const corpgrid = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runCorpgrid(args, environment, folder);
    expect(code, stderr).toBe(0);
    return stdout;
  };
  const agent = await grid.startAgent('desk', { url, environment: { NODE_EXTRA_CA_CERTS: caFile } });
  await untilPresent(grid, [agent.device]);
  expect(await corpgrid('run', '--no-workdir', '--', 'echo', 'before')).toBe('before\n');

  // Another loopback address stands for the client's machine.
  const client = { ca: await readFile(caFile, 'utf8'), localAddress: '127.0.0.77' };
  const headers = { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'application/json', 'x-forwarded-for': '192.0.2.1' };
  await new Promise((resolve, reject) => {
    const sent = request(`${url}/api/tokens`, { ...client, method: 'POST', headers }, (response) => response.resume().on('end', resolve));
    sent.on('error', reject).end('{"name":"floor"}');
  });
  const extraHeaders = { 'x-forwarded-for': '192.0.2.2' };
  const polling = io(url, { ca: client.ca, extraHeaders, auth: { key: grid.adminKey }, transports: ['polling'], reconnection: false });
  onTestFinished(() => void polling.close());
  expect(await polling.emitWithAck('submit', {})).toMatchObject({ ok: false });
  const addresses = async () =>
    ((await grid.client.get('/api/events')) as AuditEvent[]).map(({ action, address }) => `${action} ${address}`);
  // The socket's own address is that of the trusted proxy, so its header counts.
  await expect.poll(addresses).toEqual(expect.arrayContaining(['POST /api/tokens 127.0.0.77', 'socket submit 192.0.2.2']));
  polling.close();

  await grid.coordinator.kill();
  expect(await corpgrid('run', '--no-workdir', '--', 'echo', 'after')).toBe('after\n');
  await grid.restartCoordinator();
});

it('two coordinators share a folder of backups, which restores the objects of S3 onto a disk', async () => {
  const environment = await sharedServers(await temporaryFolder('servers'));
  const backups = await temporaryFolder('backups');
  const grid = await startTestGrid({ environment, more: ['--backup', backups] });
  await grid.joinCoordinator({ folder: 'second' });
  await expect.poll(async () => (await grid.client.maintenance()).backup?.lastAt, { timeout: 30_000 }).toBeTypeOf('number');
  await grid.corpgrid('run', '--no-wait', '--no-workdir', '--input', path.join(ROOT, 'README.md'), '--', 'true');
  const db = async (verb: string, data: string, env = {}) =>
    JSON.parse((await runCorpgrid(['db', verb, backups, '--json', '--data', path.join(grid.folder, data)], env)).stdout);
  const made = await db('backup', 'second', environment);
  expect(made.file).toContain('backup-000002');
  expect(made.copiedBytes).toBeGreaterThan(0);
  expect(await db('restore', 'restored')).toMatchObject({ bytes: made.copiedBytes, damaged: [] });
}, 180_000);

it('the documented backup restores jobs, secrets, devices and the pin into an empty folder', async () => {
  const grid = await startTestGrid({ more: ['--tls', 'auto'] });
  const [data, restored, backup] = ['data', 'restored', 'backup'].map((name) => path.join(grid.folder, name));
  const manual = await readFile(path.join(ROOT, 'docs/operate/backup.md'), 'utf8');
  const [save, restore] = Array.from(manual.split('## Backup and restore')[1]?.matchAll(/```sh\n(.*?)```/gs) ?? [], ([, script]) => script);
  const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_PIN: grid.pin, BACKUP: backup };
  const shell = async (script = '', more = {}): Promise<string> => {
    const whole = `corpgrid() { "${process.execPath}" "${CORPGRID}" "$@"; }\n${script}`;
    return (await promisify(execFile)('sh', ['-ec', whole], { cwd: grid.folder, env: { ...env, ...more } })).stdout;
  };
  const { device } = await grid.startAgent('desk');
  await untilPresent(grid, [device]);
  await shell(`corpgrid devices set ${device} --trusted on; echo correct-horse | corpgrid secrets set TOKEN`);
  await shell('corpgrid run --name old --no-workdir -- echo result');
  await shell(save, { DATA: data });
  await grid.coordinator.stop();

  await mkdir(restored ?? '');
  await shell(restore, { DATA: restored });
  await grid.joinCoordinator({ folder: 'restored', port: new URL(grid.url).port });
  await untilPresent(grid, [device]);
  expect(await shell('corpgrid logs old --stdout')).toContain('result');
  expect(await shell(`corpgrid run --secret TOKEN --no-workdir -- sh -c 'echo \${#TOKEN}'`)).toBe('13\n');
});
