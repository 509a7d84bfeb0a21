import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { serialize } from 'node:v8';

import { EventSourceParserStream } from 'eventsource-parser/stream';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { createLog } from '#runtime/observe/log.ts';
import { type Client, connect, type Deployment } from '#sdk/index.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';

/** Watches, steps, stray errors and inherited flags, on a grid with two coordinators. */

const CHAT = path.join(import.meta.dirname, '../../examples/chat');
const MODULE = `
  import { ask, defineActor, protocol, Refusal, tell } from 'corpgrid/actors';
  const tried = new Set();
  const positive = { '~standard': { version: 1, vendor: 'test', validate: async (value) => (value > 0 ? { value } : { issues: [{ message: 'expected a positive number' }] }) } };
  const post = (at, key) => fetch(process.env.PAYMENTS + at, { method: 'POST', headers: { 'idempotency-key': key } }).then((response) => response.text());
  const strayed = {};
  strayed.promise = new Promise((resolve) => (strayed.resolve = resolve));
  export const orders = defineActor({
    protocol: protocol('order', { put: ask(), add: ask(positive), refuse: ask(), pay: ask(), variables: ask(), track: ask(), outlast: ask(), retry: tell(), read: ask(), forget: ask(), show: ask(), prefetch: ask(), flush: ask() }),
    start: (context, entity) => ({
      put: (value) => entity.save(value),
      read: () => entity.state,
      forget: () => void entity.save(new URL('https://example.com')),
      async retry(late) {
        const { put } = entity.get(orders.protocol, 'stock of ' + entity.id);
        if (!tried.has(entity.id)) return put('lamp').then(() => Promise.reject(new Error('try ' + tried.add(entity.id).size)));
        const repeated = late && new Promise((resolve) => setTimeout(resolve, 3000)).then(() => put(late));
        await entity.save(await Promise.all([put('desk'), repeated]).then(() => 'delivered', ({ code }) => code));
      },
      add: (n) => entity.save(n).then(() => new Date(n)),
      refuse() { throw new Refusal('LIMITED', 'too many', { retryAfterMs: 3000, fix: 'wait' }); },
      async pay() {
        const receipt = await entity.once('charge', () => post('/charge', entity.turnId));
        await post('/ship', entity.turnId);
        await entity.save(receipt);
        return receipt;
      },
      variables: () => [process.env.A ?? null, process.env.B ?? null],
      track() { void strayed.promise.then(() => { throw new Error('the ping failed'); }); },
      show: (value) => (Object.is(value, -0) ? '-0' : Object.keys(value)),
      prefetch() { void new Promise((resolve, reject) => (strayed.reject = reject)); },
      async flush() {
        await entity.get(orders.protocol, 'prefetcher').prefetch();
        strayed.reject(new Error('no such key'));
        return entity.get(orders.protocol, 'other').variables().then(() => 'unharmed');
      },
      async outlast() {
        await entity.get(orders.protocol, 'tracker').track();
        strayed.resolve();
        return entity.get(orders.protocol, 'other').variables().then(() => 'unharmed');
      },
    }),
  });`;

let database: Awaited<ReturnType<typeof openDatabase>>;
let dataFolder: string;
let grid: Grid;
let agent: AgentProcess;
let urls: string[];
let client: Client;
let cwd: string;
let host: string;
let shop: Deployment;

const requests: string[] = [];
const shipping = Promise.withResolvers<void>();
const payments = createServer(({ url, headers }, response) => {
  const number = requests.push(`${url} ${String(headers['idempotency-key'])}`);
  // The first request to ship gets no response, so the turn is open when its agent is killed.
  if (number === 2) shipping.resolve();
  else response.end(`receipt ${number}`);
});

beforeAll(async () => {
  await once(payments.listen(0, '127.0.0.1'), 'listening');
  host = `127.0.0.1:${(payments.address() as AddressInfo).port}`;
  dataFolder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-watch-'));
  database = await openDatabase({ dataFolder, log: createLog('test', 'error') });
  grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  urls = [grid.url, (await grid.joinCoordinator()).url];
  agent = await grid.startAgent('desk', { slots: 4, more: ['--allow-host', host] });
  await grid.corpgrid('tenants', 'set', 'default', '--allow-host', host);
  client = await connect({ url: grid.url, key: grid.adminKey });
  cwd = path.join(grid.folder, 'project');
  writeTree(cwd, { 'shop.mjs': MODULE, 'prices.txt': '5' });
  shop = await client.deploy({ module: 'shop.mjs', name: 'shop', cwd, environment: false, limits: { memoryMiB: 256 } });
});
afterAll(async () => {
  payments.close().closeAllConnections();
  await grid.end().finally(() => database.close());
  await rm(dataFolder, { recursive: true });
});

const request = (at: string, init: { body?: string; headers?: object } = {}, key = grid.adminKey): Promise<Response> =>
  fetch(`${grid.url}/api/deployments/shop/${at}`, {
    ...init,
    method: init.body ? 'POST' : 'GET',
    headers: { authorization: `Bearer ${key}`, ...init.headers },
  });

async function watchOverHttp(id: string, headers = {}, key?: string) {
  const response = await request(`entities/order/${id}/watch`, { headers }, key);
  const reader = response.body?.pipeThrough(new TextDecoderStream()).pipeThrough(new EventSourceParserStream()).getReader();
  onTestFinished(() => reader?.cancel());
  return async () => (await reader?.read())?.value;
}

const createKey = async (name: string, role: string) =>
  (await grid.client.post('/api/keys', { name, role, tenant: 'default' })) as { id: string; key: string };

it('the example’s chat room updates a client at each coordinator', async () => {
  const chat = await client.deploy({ module: 'room.js', name: 'chat', cwd: CHAT, environment: false, limits: { memoryMiB: 256 } });
  await chat.call('room', 'lobby', 'say', { name: 'ana', text: 'Hello' });
  const outputs = urls.map((url) => {
    const env = { ...process.env, CORPGRID_URL: url, CORPGRID_KEY: grid.adminKey };
    const child = spawn(process.execPath, ['--conditions=corpgrid-source', 'follow.js'], {
      cwd: CHAT,
      env,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    onTestFinished(async () => void (child.kill() && (await once(child, 'exit'))));
    return createInterface(child.stdout)[Symbol.asyncIterator]();
  });
  const nextLines = () => Promise.all(outputs.map(async (lines) => (await lines.next()).value as string));
  expect(await nextLines()).toEqual(['ana: Hello', 'ana: Hello']);
  await chat.call('room', 'lobby', 'say', { name: 'ben', text: 'Lunch?' });
  expect(await nextLines()).toEqual(['ben: Lunch?', 'ben: Lunch?']);
  await chat.delete();
});

it('streams states as JSON, names one that JSON cannot hold, and continues after the last event', async () => {
  const first = await watchOverHttp('a');
  expect(await first()).toMatchObject({ event: 'state', data: '{}' });
  await shop.call('order', 'a', 'put', { seen: new Set() });
  expect(await first()).toMatchObject({ event: 'skipped', data: expect.stringContaining('"path":"state.seen"') });
  const text = 'x'.repeat(100_000);
  await shop.call('order', 'a', 'put', { at: new Date(0), text });
  const { id, data } = (await first()) ?? {};
  expect(data).toBe(JSON.stringify({ state: { at: new Date(0), text } }));
  const continued = await watchOverHttp('a', { 'last-event-id': id });
  await shop.call('order', 'a', 'put', 2);
  expect((await continued())?.data).toBe('{"state":2}');
});

it('refuses a colleague’s watch, and ends a viewer’s when its key is revoked', async () => {
  expect((await request('entities/order/b/watch', {}, (await createKey('carl', 'submitter')).key)).status).toBe(403);
  const viewer = await createKey('vera', 'viewer');
  const overHttp = await watchOverHttp('b', {}, viewer.key);
  const elsewhere = (await connect({ url: urls[1] ?? '', key: viewer.key })).deployments.get('shop').watch('order', 'idle');
  await Promise.all([overHttp(), elsewhere.next()]);
  await grid.client.post(`/api/keys/${viewer.id}/revoke`);
  await shop.call('order', 'b', 'put', 'private');
  expect([await overHttp(), await overHttp()]).toMatchObject([
    { event: 'error', data: expect.stringContaining('UNAUTHENTICATED') },
    undefined,
  ]);
  await expect(elsewhere.next()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
});

it('answers plain HTTP with a date as text, 400 for a bad payload, and the details of a refusal', async () => {
  const post = (message: string, body: string) =>
    request(`order/c/${message}`, { body }).then(async (response) => [response.status, await response.json()]);
  expect(await post('add', '{"payload":1}')).toEqual([200, { reply: '1970-01-01T00:00:00.001Z' }]);
  for (const body of ['{}', '{"payload":1e999}', '{"payload":12345678901234567891}'])
    expect(await post('add', body)).toMatchObject([400, { code: 'BAD_REQUEST', path: 'payload' }]);
  expect(await post('show', '{"payload":-0.0}')).toEqual([200, { reply: '-0' }]);
  expect(await post('show', '{"payload":{"__proto__":1}}')).toEqual([200, { reply: ['__proto__'] }]);
  expect(await post('show', '{"payload":1e-400}')).toMatchObject([400, { path: 'payload' }]);
  expect(await post('refuse', '{}')).toMatchObject([422, { refusal: 'LIMITED', retryAfterMs: 3_000, fix: 'wait' }]);
  const typed = await grid.corpgrid('deployments', 'call', 'shop', 'order', 'c', 'add', '12345678901234567891');
  expect(typed.stderr).toContain('would be rounded');
  expect((await grid.corpgrid('deployments', 'call', 'shop', 'order', 'c', 'show', '--', '-0')).stdout).toBe('-0\n');
  const forced = await grid.corpgrid('deployments', 'call', 'shop', 'order', 'c', 'show', '{}', '--force', '--idempotency-key', 'k');
  expect(forced.stdout).toBe('[]\n');
});

it('a stray error crashes only the entity that caused it', async () => {
  await shop.call('order', 'tracker', 'put', 1);
  expect(await shop.call('order', 'd', 'outlast')).toBe('unharmed');
  const logOf = async (): Promise<string> => (await shop.logs()).entries.map(({ text }) => text).join('');
  await expect.poll(logOf).toContain('[order/tracker] crashed between turns: Error: the ping failed');
  expect(await shop.call('order', 'd', 'flush')).toBe('unharmed');
  await expect.poll(logOf).toContain('[order/prefetcher] crashed between turns: Error: no such key');
});

it('a deploy inherits and prints the earlier flags until --reset, but not a colleague’s paths and variables', async () => {
  const deploy = (...flags: string[]) => grid.corpgrid('deploy', path.join(cwd, 'shop.mjs'), '--name', 'flags', ...flags);
  const variables = () => client.deployments.get('flags').call('order', 'a', 'variables');
  await deploy('--no-environment', '--env', 'A=hidden', '--env', 'B=1', '--memory', '256M', '--retry-for', '10m');
  const { stderr } = await deploy('--env', 'B=2', '--gpus', '0');
  expect(stderr).toContain('inherited from version 1 (--reset drops them): --no-environment --env A=… --memory 256M --retry-for 600s\n');
  expect(await variables()).toEqual(['hidden', '2']);
  expect((await deploy('--reset', '--no-environment', '--memory', '256M')).stderr).not.toContain('inherited');
  expect(await variables()).toEqual([null, null]);
  await client.deployments.get('flags').delete();

  const colleague = await connect({ url: grid.url, key: (await createKey('dora', 'submitter')).key });
  const theirs = await colleague.deploy({
    module: 'shop.mjs',
    name: 'theirs',
    cwd,
    environment: false,
    inputs: ['prices.txt'],
    env: { A: 'hidden' },
    limits: { memoryMiB: 256 },
  });
  const redeploy = (more = {}) => client.deploy({ module: 'shop.mjs', name: 'theirs', cwd, ...more });
  await expect(redeploy()).rejects.toThrow('someone else deployed version 1 with inputs ["prices.txt"], env ["A"]');
  await redeploy({ inputs: [], env: { A: 'own' } });
  await theirs.delete();
});

it('a deploy inherits through rollbacks, drops variables, and reads no path from another folder', async () => {
  writeTree(cwd, { 'test/prices.txt': 'test prices' });
  const deploy = (more = {}) => client.deploy({ module: path.join(cwd, 'shop.mjs'), name: 'moved', cwd, ...more });
  const moved = await deploy({ environment: false, inputs: ['prices.txt'], env: { A: 'plain' }, limits: { memoryMiB: 256 } });
  await expect(deploy({ cwd: path.join(cwd, 'test') })).rejects.toThrow('version 1 was deployed from another folder, with prices.txt');
  await moved.rollback(1);
  await moved.rollback(2);
  await deploy();
  expect(await moved.call('order', 'a', 'variables')).toEqual(['plain', null]);
  await deploy({ env: {} });
  expect(await moved.call('order', 'a', 'variables')).toEqual([null, null]);
  await moved.delete();
});

it('refuses a small payload that would be huge in a worker with status 400', async () => {
  const text = `~${serialize(Object.assign([], { length: 30_000_000 })).toString('base64')}`;
  const response = await request('order/sparse/put', { body: JSON.stringify({ encoded: { text } }) });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('too sparse')]);
});

it('a retry waits for a late ask, refuses a changed one, and crashes with a save that nothing awaits', async () => {
  await shop.call('order', 'late', 'retry', 'lamp');
  await shop.call('order', 'changed', 'retry');
  const results = ['late', 'changed'].map((id) => shop.call('order', id, 'read'));
  expect(await Promise.all(results)).toEqual(['delivered', 'ASK_CHANGED']);
  await expect(shop.call('order', 'a', 'forget')).rejects.toThrow('state is an instance of URL');
});

it('an order is charged once although its agent is killed after the payment’s step', async () => {
  await client.deploy({ module: 'shop.mjs', name: 'shop', cwd, env: { PAYMENTS: `http://${host}` }, network: { allow: [host] } });
  const watch = shop.watch('order', 'e');
  await watch.next();
  const paid = shop.call('order', 'e', 'pay');
  await Promise.race([shipping.promise, paid]);
  await agent.kill();
  await grid.startAgent('spare', { slots: 2, more: ['--allow-host', host] });
  expect([await paid, (await watch.next()).value]).toEqual(['receipt 1', 'receipt 1']);
  const key = requests[0]?.split(' ')[1];
  expect(requests).toEqual([`/charge ${key}`, `/ship ${key}`, `/ship ${key}`]);
  await watch.return();
});

it('a watch continues when its coordinator restarts', async () => {
  const watch = shop.watch('order', 'f');
  await watch.next();
  await grid.coordinator.stop();
  await grid.restartCoordinator();
  await shop.call('order', 'f', 'put', 'later');
  expect((await watch.next()).value).toBe('later');
  await shop.delete();
  await expect(watch.next()).rejects.toMatchObject({ code: 'NOT_FOUND' });
});
