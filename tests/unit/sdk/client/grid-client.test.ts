import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { type AddressInfo, createServer, Socket } from 'node:net';

import { expect, it, onTestFinished, vi } from 'vitest';

import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { directRequest } from '#sdk/client/direct-request.ts';
import { bytesOf, createGridClient, type GridClient, TIMERS } from '#sdk/client/grid-client.ts';
import { nodeRequest } from '#runtime/net/node-request.ts';
import { followCall } from '#sdk/deployments/call-events.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const MINUTE = 60_000;

/** A grid that responds to `path` when the test says so, and a client with a frozen clock. */
async function slowGrid(path: string): Promise<{ client: GridClient; host: VirtualHost; asked: () => Promise<ServerResponse> }> {
  const host = virtualHost(1);
  let response: ServerResponse | undefined;
  const { url } = await scriptedHttp({ [path]: (given) => void (response = given) });
  const asked = async (): Promise<ServerResponse> => {
    await waitUntil('it is asked', () => response !== undefined);
    if (response === undefined) throw new Error('nobody asked');
    return response;
  };
  return { client: createGridClient({ url, key: 'cg_test', scheduler: host.scheduler }), host, asked };
}

it('a slow response is not cut off while data keeps arriving', async () => {
  const { client, host, asked } = await slowGrid('/api/jobs/large/receipts');
  const receipts = client.receipts('large');
  const response = await asked();
  expect(host.pendingTimers).toBe(1);
  response.write('[');
  await waitUntil('the response has started', () => host.pendingTimers === 0);
  response.end(']');
  expect(await receipts).toEqual([]);
});

it('a grid that is slow to respond is not reported as missing', async () => {
  const { client, host, asked } = await slowGrid('/api/cluster');
  const cluster = expect(client.cluster()).rejects.toMatchObject({
    code: 'UNREACHABLE',
    message: expect.stringContaining('has not answered for 60 s') as string,
  });
  await asked();
  await host.advance(MINUTE);
  await cluster;
});

it('a sweep may take longer than a minute', async () => {
  const { client, host, asked } = await slowGrid('/api/objects/sweep');
  const swept = client.sweepObjects(false);
  const response = await asked();
  await host.advance(59 * MINUTE);
  response.writeHead(409).end('{"code":"CONFLICT","message":"not now"}');
  await expect(swept).rejects.toMatchObject({ code: 'CONFLICT', message: 'not now' });
  const endless = expect(client.sweepObjects(false)).rejects.toMatchObject({ code: 'UNREACHABLE' });
  await waitUntil('it waits again', () => host.pendingTimers === 1);
  await host.advance(60 * MINUTE);
  await endless;
});

it('a stall in the middle of a response is reported as such', async () => {
  const silence = Object.assign(new TypeError('terminated'), { cause: { code: 'UND_ERR_BODY_TIMEOUT' } });
  const response = new Response(new ReadableStream({ start: (controller) => controller.error(silence) }));
  await expect(bytesOf(response).next()).rejects.toMatchObject({
    code: 'UNREACHABLE',
    message: expect.stringContaining('five minutes') as string,
  });
});

it('commands reach a coordinator when several addresses are configured', async () => {
  const asked: string[] = [];
  const grid = async (name: string): Promise<string> => {
    const answer = (status: number, body: string) => (response: ServerResponse) => {
      asked.push(name);
      response.writeHead(status).end(body);
    };
    const refusal = '{"code":"UNAUTHENTICATED","message":"the key is unknown or revoked"}';
    return (await scriptedHttp({ '/api/devices': answer(200, '[]'), '/api/keys': answer(200, '{}'), '/api/cluster': answer(401, refusal) }))
      .url;
  };
  const [one, two] = [await grid('one'), await grid('two')];
  const nobody = 'http://127.0.0.1:2';
  const client = createGridClient({ url: `${nobody}, ${one},${two}`, key: 'cg_test' });
  expect(await client.post('/api/keys', {})).toEqual({});
  expect(await client.devices()).toEqual([]);
  expect([asked, client.url]).toEqual([['one', 'one'], one]);
  await expect(client.cluster()).rejects.toMatchObject({ message: `the key is unknown or revoked (from the grid at ${one})` });
  const none = createGridClient({ url: `${nobody},http://127.0.0.1:3`, key: 'cg_test' });
  await expect(none.devices()).rejects.toMatchObject({
    message: `no grid answers at ${nobody} or http://127.0.0.1:3`,
    code: 'UNREACHABLE',
  });
});

it('a coordinator that accepts a request and never responds is skipped for another', async () => {
  const host = virtualHost(1);
  const frozen = await scriptedHttp({ '/api/devices': () => {}, '/api/keys': () => {} });
  const other = await scriptedHttp({ '/api/devices': json([]), '/api/keys': json({}) });
  const urls = `${frozen.url},${other.url}`;
  const late = async <T>(answer: Promise<T>, calls: number): Promise<T> => {
    await waitUntil('the frozen one is asked', () => frozen.calls.filter(({ path }) => path !== '/readyz').length === calls);
    await host.advance(MINUTE);
    return answer;
  };
  const writer = createGridClient({ url: urls, key: 'cg_test', scheduler: host.scheduler });
  const written = expect(writer.post('/api/keys', {}), 'it may still do it').rejects.toMatchObject({ code: 'UNREACHABLE' });
  await late(written, 1);
  expect(other.calls).toEqual([]);
  const reader = createGridClient({ url: urls, key: 'cg_test', scheduler: host.scheduler });
  expect(await late(reader.devices(), 2)).toEqual([]);
  expect([reader.url, host.pendingTimers]).toEqual([other.url, 0]);
});

it('calls of an entity go to another coordinator when one never responds, but only if all have idempotency keys', async () => {
  const host = virtualHost(1);
  const path = '/api/deployments/shop/cart/7';
  const [frozen, other] = [await scriptedHttp({ [path]: () => {} }), await scriptedHttp({ [path]: json({ outcomes: [{ reply: 1 }] }) })];
  const client = createGridClient({ url: `${frozen.url},${other.url}`, key: 'cg_test', scheduler: host.scheduler });
  async function call(key: string | undefined, waitMs: number): Promise<unknown> {
    const asked = (): number => frozen.calls.filter((one) => one.path === path).length;
    const before = asked();
    const body = { calls: [{ message: 'add', key }], timeoutMs: 5_000 };
    const outcome = client.callEntity({ name: 'shop' }, { kind: 'cart', id: '7' }, body).catch((error: unknown) => error);
    await waitUntil('the frozen one is asked', () => asked() > before);
    await host.advance(waitMs);
    return outcome;
  }
  expect([await call(undefined, MINUTE), other.calls]).toMatchObject([{ code: 'UNREACHABLE' }, []]);
  expect(await call('k', 15_000)).toEqual({ outcomes: [{ reply: 1 }] });
});

const NO_DATABASE = json({ code: 'DATABASE', message: 'PostgreSQL does not answer' }, 503);
const STANDBY = json({ code: 'UNREACHABLE', message: 'this coordinator is on standby' }, 503, { [STANDBY_HEADER]: '1' });
const SILENT: Reply = () => {};
const GONE: Reply = (response) => void response.destroy();
const STALLED: Reply = (response) => void response.write('[');
/** Only the checks of the coordinator are due, not the request's own timeout. */
const scheduler: typeof TIMERS = { after: (ms, run) => TIMERS.after(ms < MINUTE ? 10 : ms, run) };

it.each([
  { what: 'is on standby', reply: STANDBY, readyz: NO_DATABASE, method: 'post', isRepeated: true },
  { what: 'has lost its database', reply: NO_DATABASE, readyz: NO_DATABASE, method: 'get', isRepeated: true },
  { what: 'has lost its database', reply: NO_DATABASE, readyz: NO_DATABASE, method: 'post', isRepeated: false },
  { what: 'waits for its database', reply: SILENT, readyz: NO_DATABASE, method: 'get', isRepeated: true },
  { what: 'has vanished', reply: SILENT, readyz: GONE, method: 'get', isRepeated: true },
  { what: 'has vanished', reply: SILENT, readyz: GONE, method: 'post', isRepeated: false },
  { what: 'breaks the connection', reply: GONE, readyz: NO_DATABASE, method: 'post', isRepeated: false },
  { what: 'stalls in a response', reply: STALLED, readyz: GONE, method: 'get', isRepeated: true },
  { what: 'stalls in a response', reply: STALLED, readyz: GONE, method: 'post', isRepeated: false },
] as const)('a coordinator that $what is left, and a $method is repeated: $isRepeated', async ({ reply, readyz, method, isRepeated }) => {
  const faulty = await scriptedHttp({ '/api/keys': reply, '/readyz': readyz });
  const other = await scriptedHttp({ '/api/keys': json([]), '/readyz': json({}) });
  const client = createGridClient({ url: `${faulty.url},${other.url}`, key: 'cg_test', scheduler });
  const outcome = await client[method]('/api/keys').catch((error: unknown) => error);
  expect(outcome).toEqual(isRepeated ? [] : expect.objectContaining({ status: 503 }));
  expect([client.url, other.calls.some(({ path }) => path === '/api/keys')]).toEqual([other.url, isRepeated]);
});

it('a download fails when its coordinator stalls, and the next one comes from another', async () => {
  const stalled = await scriptedHttp({ '/file': STALLED, '/readyz': GONE });
  const other = await scriptedHttp({ '/file': json([], 206, { 'content-range': 'bytes 0-1/9' }), '/readyz': json({}) });
  const client = createGridClient({ url: `${stalled.url},${other.url}`, key: 'cg_test', scheduler });
  const bytes = bytesOf(await client.open('/file'));
  expect(Buffer.from((await bytes.next()).value as Uint8Array).toString()).toBe('[');
  await expect(bytes.next()).rejects.toMatchObject({ code: 'UNREACHABLE' });
  const again = await client.open('/file');
  expect([again.status, again.headers.get('content-range'), await again.text()]).toEqual([206, 'bytes 0-1/9', '[]']);
});

it("the error in an entity's stream is not lost when several addresses are configured", async () => {
  const error = { code: 'NOT_FOUND', message: 'the deployment was deleted' };
  const one = await scriptedHttp({
    '/call': (response) =>
      response.writeHead(200, { 'content-type': 'text/event-stream' }).end(`event: error\ndata: ${JSON.stringify(error)}\n\n`),
  });
  const client = createGridClient({ url: `${one.url},${(await scriptedHttp({})).url}`, key: 'cg_test' });
  const outcome = followCall((signal) => client.open('/call', signal), { part() {}, restart() {} }, new AbortController().signal);
  await expect(outcome).rejects.toMatchObject(error);
});

it.each([
  ['connect', 2],
  ['read', 1],
])('after EHOSTUNREACH from %s, a POST has had %i tries', async (syscall, tries) => {
  const cause = Object.assign(new Error(`${syscall} EHOSTUNREACH`), { code: 'EHOSTUNREACH', syscall });
  const jsonWith = vi.fn<() => Promise<never>>().mockRejectedValue(new TypeError('fetch failed', { cause }));
  const [one, two] = [await scriptedHttp({}), await scriptedHttp({})];
  const client = createGridClient({ url: `${one.url},${two.url}`, key: 'cg_test', jsonWith });
  await expect(client.post('/api/keys')).rejects.toMatchObject({ code: 'UNREACHABLE' });
  expect(jsonWith).toHaveBeenCalledTimes(tries);
});

it.each([fetch, nodeRequest])('a connection without a pin gets TCP keep-alive probes, with transport %#', async (jsonWith) => {
  const setKeepAlive = vi.spyOn(Socket.prototype, 'setKeepAlive');
  onTestFinished(() => setKeepAlive.mockRestore());
  const { url } = await scriptedHttp({ '/api/keys': (response) => void response.end(JSON.stringify(setKeepAlive.mock.lastCall)) });
  expect(await createGridClient({ url, key: 'cg_test', jsonWith }).get('/api/keys')).toEqual([true, 3_000]);
});

it('a ready coordinator is not left for an error of one request', async () => {
  const one = await scriptedHttp({ '/api/keys': json({ code: 'MODEL_FAILED', message: 'it crashed' }, 503), '/readyz': json({}) });
  const other = await scriptedHttp({});
  const client = createGridClient({ url: `${one.url},${other.url}`, key: 'cg_test' });
  await expect(client.get('/api/keys')).rejects.toMatchObject({ code: 'MODEL_FAILED' });
  expect([client.url, other.calls]).toEqual([one.url, []]);
});

it.each([nodeRequest, directRequest])(
  'an abort does not wait for a TLS handshake that gets no response, with transport %#',
  async (send) => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    pinOrigins([url], `sha256//${'A'.repeat(43)}=`);
    const probe = new AbortController();
    const outcome = send(new URL(url), { signal: probe.signal }).catch((error: unknown) => error);
    const [socket] = (await once(server, 'connection')) as [Socket];
    onTestFinished(() => void socket.destroy());
    probe.abort();
    expect(await Promise.race([outcome, new Promise((resolve) => setImmediate(resolve))])).toMatchObject({ name: 'AbortError' });
  },
);

it('names the body limit of a proxy, and keeps the grid’s own refusal of a large request', async () => {
  const { url } = await scriptedHttp({
    '/api/jobs': (response) => void response.writeHead(413).end('<html>'),
    '/api/keys': json({ code: 'TOO_LARGE', message: 'the limit is 1 MiB' }, 413),
  });
  const client = createGridClient({ url, key: 'cg_test' });
  await expect(client.post('/api/jobs', {})).rejects.toMatchObject({
    code: 'TOO_LARGE',
    message: expect.stringContaining(`a proxy in front of ${url}`),
    fix: expect.stringContaining('client_max_body_size'),
  });
  await expect(client.post('/api/keys', {})).rejects.toMatchObject({ code: 'TOO_LARGE', message: 'the limit is 1 MiB' });
});
