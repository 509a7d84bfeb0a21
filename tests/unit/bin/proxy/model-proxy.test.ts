import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

import { describe, expect, it, onTestFinished } from 'vitest';

import { GridUpstream } from '#bin/proxy/grid-upstream.ts';
import { allowedOrigin } from '#bin/proxy/local-callers.ts';
import { startModelProxy } from '#bin/proxy/model-proxy.ts';
import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import { PROXIED_ROUTES } from '#contract/inference/proxied-routes.ts';
import { denial } from '#gateway/access/permissions.ts';
import { describedRoutes } from '#gateway/openapi/document.ts';

/** The proxy in front of a server that records what arrives. tests/integration/gateway/ollama-api.test.ts has a real grid. */

const APP = 'app://notes.example';

async function listen(handler: RequestListener): Promise<{ url: string; close: () => void }> {
  const server = createServer(handler);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const close = (): void => server.close().closeAllConnections();
  onTestFinished(close);
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, close };
}

async function setup(handler?: RequestListener) {
  const seen: { action: string; headers: IncomingHttpHeaders; body: string }[] = [];
  const record: RequestListener = (incoming, response) =>
    void text(incoming).then((body) => {
      seen.push({ action: `${incoming.method} ${incoming.url}`, headers: incoming.headers, body });
      response.end('{}');
    });
  const upstream = await listen(handler ?? record);
  const login = { url: upstream.url, key: 'cg_admin' as string | undefined, pin: undefined };
  const proxy = await startModelProxy({ port: 0, grid: new GridUpstream(() => login), origins: [APP], onError() {} });
  onTestFinished(() => proxy.close());
  /** Sends the path as it is written. */
  const open = (action: string, headers: Record<string, string> = {}) => {
    const [method, path] = action.split(' ');
    return request(proxy.url, { method, path, headers, agent: false });
  };
  async function send(action: string, headers: Record<string, string> = {}, body?: string) {
    const [response] = (await once(open(action, headers).end(body), 'response')) as [IncomingMessage];
    return { status: response.statusCode, headers: response.headers, text: await text(response) };
  }
  return { seen, send, open, login, upstream, url: proxy.url };
}

describe('routes', () => {
  it('passes only routes that an inference key may use, and none for files, batches, stored responses or the grid', async () => {
    const { seen, send } = await setup();
    const routes = describedRoutes();
    for (const { route } of routes) await send(route.replaceAll(/:\w+|\*/g, 'x'), {}, route.startsWith('POST') ? '{}' : undefined);
    const passed = routes.filter(({ route }) => seen.some(({ action }) => action === route.replaceAll(/:\w+|\*/g, 'x')));
    expect(new Set(passed.map(({ route }) => route))).toEqual(PROXIED_ROUTES);
    expect(seen).toHaveLength(passed.length);
    for (const { route } of passed) {
      expect(denial({ role: 'inference' }, route), route).toBeUndefined();
      expect(route).not.toMatch(/files|batches|streams|receipts|:id|whoami|cli|sign/);
    }
  });

  it('is not led to another route by the spelling of a path', async () => {
    const { seen, send, upstream } = await setup();
    // prettier-ignore
    const paths = [
      '/v1/models/../files', '/v1/models/../../api/keys', '/v1/models/%2e%2e/files', '/v1/models/..%2Ffiles', '/v1/models/..', '/v1/models/.',
      '/v1/models/..\\files', '/v1/models/%252e%252e%252ffiles', '/v1/models/a/../../files', '/v1/models/a%3Fb', '/v1/models/%', '/v1/models/a#b',
      '/api/tags/../keys', '/api/tags;/../keys', '/api/tags%2F..%2Fkeys', '//api/keys', '/API/TAGS', '/files', '/v1/v1/files', '/v1//batches/',
      '/api/keys?/api/tags', '/api/keys#/api/tags', `${upstream.url}/api/tags`, `${upstream.url.slice('http:'.length)}/api/tags`,
    ];
    for (const path of paths) expect((await send(`GET ${path}`)).status, path).toBe(403);
    expect(seen).toEqual([]);
  });

  it('passes model names with slashes, queries, and the other spellings of the model API', async () => {
    const { seen, send } = await setup();
    for (const action of [
      'GET /v1/models/Qwen/Qwen3:8b',
      'GET /v1/models/Qwen%2FQwen3%3A8b',
      'GET /models?limit=1',
      'POST /v1/v1/messages/',
    ])
      await send(action);
    const one = 'GET /v1/models/Qwen%2FQwen3%3A8b';
    expect(seen.map(({ action }) => action)).toEqual([one, one, 'GET /v1/models?limit=1', 'POST /v1/messages']);
  });

  it('answers the heartbeat, and refuses in the format of each API', async () => {
    const { seen, send } = await setup();
    expect(await send('GET /')).toMatchObject({ status: 200, text: 'Ollama is running' });
    expect(JSON.parse((await send('POST /api/create')).text)).toEqual({ error: expect.stringContaining('corpgrid models pull') });
    expect(JSON.parse((await send('GET /v1/files')).text)).toMatchObject({ error: { message: expect.stringContaining('GET /v1/files') } });
    expect(JSON.parse((await send('POST /v1/messages/batches')).text)).toMatchObject({ error: { type: 'permission_error' } });
    expect(seen).toEqual([]);
  });

  it('replaces the client’s key, and drops headers that would change the request', async () => {
    const { seen, send } = await setup();
    const dropped = { 'x-api-key': 'a', cookie: 'b', 'x-corpgrid-keep': '60', 'x-forwarded-for': 'c', 'x-http-method-override': 'DELETE' };
    await send('POST /v1/messages', { ...dropped, authorization: 'Bearer other', 'anthropic-version': '2023-06-01' }, '{}');
    expect(seen[0].headers).toMatchObject({ authorization: 'Bearer cg_admin', 'anthropic-version': '2023-06-01' });
    expect(Object.keys(dropped).filter((name) => name in seen[0].headers)).toEqual([]);
  });

  it('keeps a request in the body of a GET from becoming a request', async () => {
    const { seen, send } = await setup();
    const inner = 'GET /api/keys HTTP/1.1\r\nHost: a\r\n\r\n';
    await send('GET /api/tags', { 'transfer-encoding': 'chunked' }, inner);
    expect(seen).toMatchObject([{ action: 'GET /api/tags', body: inner }]);
  });
});

describe('web pages', () => {
  it('refuses foreign Host and Origin headers', async () => {
    const { seen, send } = await setup();
    const hosts = ['page.example', 'localhost.page.example', '127.0.0.1.page.example:11434', 'page.example@localhost', 'localhost:1@a'];
    const origins = ['https://page.example', 'null', 'http://localhost:3000', 'file://', `${APP}.page.example`, ''];
    const all = [...hosts.map((host) => ({ host })), ...origins.map((origin) => ({ origin })), { 'sec-fetch-site': 'cross-site' }];
    for (const headers of all) {
      for (const action of ['GET /', 'GET /api/tags', 'POST /api/chat', 'OPTIONS /api/chat']) {
        const refused = await send(action, headers);
        expect([refused.status, refused.headers['access-control-allow-origin']], JSON.stringify(headers)).toEqual([403, undefined]);
      }
    }
    expect(seen).toEqual([]);
  });

  it('serves an origin that the user has allowed', async () => {
    const { send } = await setup();
    const headers = { origin: APP, host: 'localhost:11434', 'sec-fetch-site': 'cross-site' };
    expect(await send('OPTIONS /api/chat', { ...headers, 'access-control-request-headers': 'content-type' })).toMatchObject({
      status: 204,
      headers: { 'access-control-allow-origin': APP, 'access-control-allow-headers': 'content-type' },
    });
    expect(await send('POST /api/chat', headers)).toMatchObject({ status: 200, headers: { 'access-control-allow-origin': APP } });
    expect(allowedOrigin('HTTP://Localhost:3000/')).toBe('http://localhost:3000');
    for (const origin of ['*', 'null', 'file://', 'https://*.example']) expect(() => allowedOrigin(origin)).toThrow('not an origin');
  });
});

describe('bodies', () => {
  it('sends the grid exactly the Responses request that it has checked', async () => {
    const { seen, send } = await setup();
    await send('POST /responses', {}, '{"previous_response_id":"resp_1","store":true,"previous_response_id":null,"input":"a"}');
    expect(seen.map(({ body }) => body)).toEqual(['{"previous_response_id":null,"store":false,"input":"a"}']);
    const refusals = [
      ['{"previous_response_\\u0069d":"resp_1"}', 403],
      ['{"input":[{"type":"item_\\u0072eference","id":"msg_1"}]}', 403],
      ['\ufeff{"previous_response_id":"resp_1"}', 400],
      ['[]', 400],
      [`{"a":${'['.repeat(20_000)}${']'.repeat(20_000)}}`, 400],
      [JSON.stringify({ input: 'a'.repeat(9 * 2 ** 20) }), 413],
    ] as const;
    for (const [body, status] of refusals)
      expect((await send('POST /v1/responses', { connection: 'keep-alive' }, body)).status).toBe(status);
    expect(seen).toHaveLength(1);
  });

  it.each(['transcriptions', 'translations'])(
    'streams an upload to /v1/audio/%s, and the response, before either has ended',
    async (name) => {
      const closed = Promise.withResolvers<void>();
      const { open } = await setup((incoming, response) => {
        response.once('close', closed.resolve).setHeader('content-type', incoming.headers['content-type']);
        incoming.pipe(response);
      });
      const type = 'multipart/form-data; boundary=b';
      const upload = open(`POST /v1/audio/${name}`, { 'content-type': type });
      const bytes = Buffer.from([0, 255, 13, 10, 128]);
      upload.write(bytes);
      const [response] = (await once(upload, 'response')) as [IncomingMessage];
      expect([response.headers['content-type'], await once(response, 'data')]).toEqual([type, [bytes]]);
      // A client that leaves cancels the work.
      upload.destroy();
      await closed.promise;
    },
  );
});

describe('the grid', () => {
  it('is reached at another coordinator, and an outage or a logout is named', async () => {
    const { send, login, upstream, seen } = await setup();
    const stopped = await listen(() => {});
    stopped.close();
    login.url = `${stopped.url},${upstream.url}`;
    expect((await send('POST /api/chat', {}, '{"a":1}')).status).toBe(200);
    expect(seen).toMatchObject([{ body: '{"a":1}' }]);
    login.url = stopped.url;
    expect(await send('GET /api/tags')).toMatchObject({ status: 503, text: expect.stringContaining('No grid answers') });
    login.key = undefined;
    expect(await send('GET /api/tags')).toMatchObject({ status: 401, text: expect.stringContaining('corpgrid login') });
  });

  it.each([
    { body: 'in memory', headers: {}, first: 'POST /api/chat' },
    { body: 'streamed', headers: { 'transfer-encoding': 'chunked' }, first: 'GET /readyz' },
  ])('is reached beside a standby with a body that is $body, and not checked for later requests', async ({ headers, first }) => {
    const { send, login, upstream, seen } = await setup();
    const refused: string[] = [];
    const standby = await listen(({ method, url }, response) => {
      refused.push(`${method} ${url}`);
      response.writeHead(503, { [STANDBY_HEADER]: '1' }).end();
    });
    login.url = `${standby.url},${upstream.url}`;
    expect((await send('POST /api/chat', headers, '{"a":1}')).status).toBe(200);
    expect(seen.splice(0).at(-1)).toMatchObject({ body: '{"a":1}' });
    await send('POST /api/chat', {}, '{"a":2}');
    expect([refused, seen]).toMatchObject([[first], [{ body: '{"a":2}' }]]);
  });

  it('is not sent a request again that a coordinator may have acted on, but the next one goes to another', async () => {
    const { send, login, upstream, seen } = await setup();
    const failing = await listen((_incoming, response) => void response.writeHead(503).end());
    login.url = `${failing.url},${upstream.url}`;
    expect((await send('POST /api/chat', {}, '{"a":1}')).status).toBe(503);
    await expect.poll(async () => (await send('GET /api/tags')).status).toBe(200);
    expect(seen.filter(({ body }) => body !== '')).toEqual([]);
  });

  it('is left if it breaks the connection and is not ready', async () => {
    const { send, login, upstream } = await setup();
    const failing = await listen(({ url }, response) => void (url === '/readyz' ? response.writeHead(503).end() : response.destroy()));
    login.url = `${failing.url},${upstream.url}`;
    expect([(await send('POST /api/chat', {}, '{}')).status, (await send('POST /api/chat', {}, '{}')).status]).toEqual([503, 200]);
  });

  it('names a port that is taken', async () => {
    const { url, login } = await setup();
    const second = startModelProxy({ port: Number(new URL(url).port), grid: new GridUpstream(() => login), origins: [], onError() {} });
    await expect(second).rejects.toMatchObject({ path: '--port', message: expect.stringContaining('taken') });
  });
});
