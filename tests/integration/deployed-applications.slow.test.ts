import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { type Client, connect, type Deployment, type DeployOptions } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Streams, trials, retries, limits and `fetch` on a real grid, with the machine's own Node. */

const moduleOf = (onStart: string): string => `
  import { get } from 'node:http';
  import { ask, defineActor, protocol, Refusal, stream, tell } from 'corpgrid/actors';
  const text = async (url) => (await fetch(url)).text();
  let settings;
  export const talks = defineActor({
    protocol: protocol('talk', { say: stream(), rows: stream(), fetch: ask(), put: ask(), note: tell() }),
    async start(context, entity) {
      ${onStart}
      return {
        async *say(url) {
          if (!url) throw new Refusal('NO_URL', 'name a URL');
          yield 'wait';
          yield await text(url);
          await entity.save('said');
          return 'done';
        },
        *rows(fails) { yield { n: 1 }; if (fails) throw new Refusal('NO_MORE', 'that was all'); },
        fetch: (url) => text(url).catch((error) => String(error.cause)),
        put: (state) => entity.save(state),
        async note(url) { if (await text(url) !== 'up') throw new Error('the service is down'); await entity.save('noted'); },
      };
    },
  });`;

const service = { status: 'down', paths: [] as string[], held: [] as ServerResponse[] };
const serve: RequestListener = ({ url = '' }, response) => {
  service.paths.push(url);
  if (url === '/held') service.held.push(response);
  else response.end(url === '/status' ? service.status : 'hello');
};
const servers: Server[] = [];
let grid: Grid;
let client: Client;
let shop: Deployment;
let cwd: string;
let [plain, secure] = ['', ''];

async function listen(server: Server): Promise<string> {
  servers.push(server.listen(0, '127.0.0.1'));
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function deploy(module: string, more: Partial<DeployOptions> = {}): Promise<Deployment> {
  const access = { network: { allow: [plain, secure] }, inputs: ['ca.pem'], env: { NODE_EXTRA_CA_CERTS: 'ca.pem' } };
  return client.deploy({
    module,
    name: 'shop',
    cwd,
    environment: false,
    limits: { memoryMiB: 256 },
    retryForSeconds: 0,
    ...access,
    ...more,
  });
}

async function release(text: string): Promise<void> {
  await waitUntil('the turn waits for the service', () => service.held.length > 0);
  service.held.pop()?.end(text);
}

beforeAll(async () => {
  grid = await startGrid();
  const { caFile, certFile, keyFile } = await writeCompanyCertificate(grid.folder);
  plain = await listen(createServer(serve));
  secure = await listen(createTlsServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, serve));
  await grid.startAgent('desk', { slots: 2, more: ['--allow-host', plain, secure] });
  await grid.corpgrid('tenants', 'set', 'default', '--allow-host', plain, secure);
  client = await connect({ url: grid.url, key: grid.adminKey });
  cwd = path.join(grid.folder, 'project');
  writeTree(cwd, {
    'ca.pem': readFileSync(caFile, 'utf8'),
    'first.mjs': moduleOf(''),
    'strict.mjs': moduleOf(`entity.state?.items.length;`),
    'fetching.mjs': moduleOf(`get('http://${plain}/start').on('error', () => {}); await (settings ??= text('http://${plain}/settings'));`),
    'lazy.mjs': moduleOf(`if (entity.id === 'trial') Promise.reject(new Error('no such id'));`),
    'function.mjs': 'export default async (url) => (await fetch(url)).text();',
  });
  shop = await deploy('first.mjs');
});
afterAll(async () => {
  await endWithoutLeak(grid);
  for (const server of servers) server.close();
});

it('fetches from allowed hosts, with and without TLS, in an entity and in a function', async () => {
  const fetched = (url: string) => shop.call('talk', 'reader', 'fetch', url);
  expect([await fetched(`http://${plain}`), await fetched(`https://${secure}`)]).toEqual(['hello', 'hello']);
  expect(await fetched(grid.url)).toMatch(/403|cancelled/);
  const workers = await client.workers({
    module: 'function.mjs',
    cwd,
    environment: false,
    limits: { memoryMiB: 256 },
    network: { allow: [plain] },
  });
  onTestFinished(() => workers.close());
  expect(await workers.run(`http://${plain}`)).toBe('hello');
});

it('streams parts before the commit to the SDK, HTTP and the CLI', async () => {
  const url = `http://${plain}/held`;
  const saying = shop.stream('talks', 'sdk', 'say', url, { idempotencyKey: 'ключ' });
  const parts = [];
  for await (const part of saying) {
    if (parts.push(part) > 1) continue;
    expect(await shop.entity('talk', 'sdk')).toMatchObject({ state: null });
    await release('é\n\n');
  }
  expect([parts, await saying.reply]).toEqual([['wait', 'é\n\n'], 'done']);
  expect(await shop.call('talk', 'sdk', 'say', url, { idempotencyKey: 'ключ' })).toBe('done');

  const post = (payload: unknown, more: object = {}): Promise<Response> => {
    const headers = { authorization: `Bearer ${grid.adminKey}`, accept: 'text/event-stream', ...more };
    return fetch(`${grid.url}/api/deployments/shop/talk/http/say`, { method: 'POST', headers, body: JSON.stringify({ payload }) });
  };
  const reader = (await post(url, { 'idempotency-key': 'k' })).body?.getReader();
  const [, run] = /^id: (\w+)\.1\nevent: part\ndata: "wait"\n\n$/.exec(Buffer.from((await reader?.read())?.value ?? []).toString()) ?? [];
  await reader?.cancel();
  const [resumed] = await Promise.all([post(url, { 'idempotency-key': 'k', 'last-event-id': `${run}.1` }), release('rest')]);
  expect(await resumed.text()).toBe(`id: ${run}.2\nevent: part\ndata: "rest"\n\nevent: reply\ndata: {"reply":"done"}\n\n`);
  expect(await (await post(`http://${plain}`, { accept: 'application/json, text/event-stream' })).json()).toEqual({ reply: 'done' });
  const refused = await post(null);
  expect([refused.status, await refused.json()]).toMatchObject([422, { refusal: 'NO_URL' }]);

  const call = (...args: string[]) => grid.corpgrid('deployments', 'call', 'shop', 'talk', 'cli', ...args);
  expect(await call('say', `"http://${plain}"`)).toMatchObject({ code: 0, stdout: 'waithello\n' });
  expect(await call('say')).toMatchObject({ code: 1, stderr: expect.stringContaining('name a URL (NO_URL)') });
  expect(await call('rows', 'true')).toMatchObject({ code: 1, stdout: '{"n":1}\n', stderr: expect.stringContaining('(NO_MORE)') });
  expect(JSON.parse((await call('rows', '--json')).stdout)).toEqual({ reply: [{ n: 1 }] });
});

it('shows messages that were set aside in its metrics, and retries them all', async () => {
  const metric = async () =>
    /^corpgrid_deployment_set_aside_messages\{tenant="default",deployment="shop"\} (\d+)$/m.exec(
      await (await grid.client.open('/metrics')).text(),
    )?.[1];
  await Promise.all(['one', 'two'].map((id) => shop.call('talk', id, 'note', `http://${plain}/status`)));
  await expect.poll(metric).toBe('2');
  expect(await client.deployments.list()).toMatchObject([{ setAside: 2, retryForSeconds: 0 }]);
  service.status = 'up';
  expect(await grid.corpgrid('deployments', 'retry', 'shop')).toMatchObject({ code: 2 });
  expect(await grid.corpgrid('deployments', 'retry', 'shop', '--all')).toMatchObject({ code: 0, stdout: '2 messages were queued again\n' });
  await expect.poll(async () => (await shop.entity('talk', 'two')).state).toBe('"noted"');
  expect(await metric()).toBe('0');
});

it('has default limits, which an admin changes', async () => {
  const { entities, limits } = await shop.status();
  expect(limits).toEqual({ entities: 1_000_000, bytes: 10 * 1024 ** 3 });
  const { stdout } = await grid.corpgrid('deployments', 'limit', 'shop', '--entities', String(entities), '--storage', 'none');
  expect(stdout).toBe(`limits of shop: ${entities} entities, unlimited bytes of state\n`);
  await expect(shop.call('talk', 'new', 'put', 1)).rejects.toThrow('corpgrid deployments limit shop --entities N');
  await shop.setLimits({ entities: null });
  await shop.call('talk', 'new', 'put', 1);
});

it('tries a version without reaching the network, and keeps the old one if it cannot read a state', async () => {
  const flags = ['--name', 'shop', '--reset', '--no-environment', '--memory', '256M', '--retry-for', '10m'];
  const strict = (...more: string[]) => grid.corpgrid('deploy', path.join(cwd, 'strict.mjs'), ...flags, ...more);
  expect(await strict()).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/--skip-trial.*does not start from its stored state[^]*version 1 is still running/),
  });
  expect(await strict('--skip-trial')).toMatchObject({ code: 0 });
  expect(await shop.status()).toMatchObject({ version: 3, retryForSeconds: 600 });
  service.paths.length = 0;
  await deploy('fetching.mjs');
  expect(service.paths).toEqual([]);
  await shop.call('talk', 'new', 'put', 2);
  expect(service.paths).toContain('/settings');
});

it('passes a version whose start leaves a rejected promise for its handlers', async () => {
  expect((await (await deploy('lazy.mjs')).status()).versions[0]).toMatchObject({ state: 'current' });
});
