import { once } from 'node:events';
import { createServer as createHttpServer, type IncomingMessage } from 'node:http';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { serveGridModels } from '#agent/access/grid-models.ts';
import { createRelay } from '#agent/builds/source-relay.ts';
import { BulkWork } from '#agent/bulk/bulk-work.ts';
import { createProxy, type Handler, MAX_CONNECTIONS, OWN_ADDRESS, type ProxyOptions, proxyVariables } from '#agent/network/proxy.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { realHost } from '#runtime/host.ts';
import type { AddressScope } from '#runtime/net/address-scope.ts';
import { machineNetwork } from '#runtime/net/route.ts';

/** Names and addresses are invented. The proxy's network is replaced, so that every connection goes to a server of the test on loopback. */

async function listen(server: Server): Promise<number> {
  const sockets: Socket[] = [];
  await once(server.on('connection', (socket) => sockets.push(socket)).listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return (server.address() as AddressInfo).port;
}

const DNS: Record<string, string[]> = {
  'api.test': ['1.2.3.4'],
  'intranet.test': ['10.0.0.1'],
  'mixed.test': ['1.2.3.4', '::ffff:127.0.0.1'],
  'upstream.test': ['10.0.0.2'],
};

async function startProxy(server: Server, hosts: Record<string, AddressScope>, options: Partial<ProxyOptions> = {}) {
  const serverPort = await listen(server);
  const seen = { notes: [] as string[], resolved: [] as string[], connected: [] as string[] };
  const { accept } = createProxy({
    scopeFor: (target) => hosts[target] ?? null,
    explain: (refusal) => Object.values(refusal).join(' '),
    note: (line) => seen.notes.push(line),
    network: {
      ownAddresses: () => [],
      async resolve(host) {
        seen.resolved.push(host);
        return DNS[host] ?? Promise.reject(Object.assign(new Error('unknown'), { code: 'ENOTFOUND' }));
      },
      connect(addresses, port, signal) {
        seen.connected.push(`${addresses.join()}:${port}`);
        return machineNetwork.connect(['127.0.0.1'], serverPort, signal);
      },
    },
    bulk: new BulkWork(realHost(), false),
    ...options,
  });
  const port = await listen(createServer({ allowHalfOpen: true }, accept));
  const open = (): Socket => connect({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => undefined);
  const send = (bytes: string): Socket => {
    const socket = open();
    socket.write(bytes);
    return socket;
  };
  return { ...seen, open, send, ask: (line: string, rest = '\r\n') => text(send(`${line} HTTP/1.1\r\nconnection: close\r\n${rest}`)) };
}

const echo = (): Server => createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).pipe(socket));

/** Responds with the request as JSON. */
function mirror(): Server {
  return createHttpServer((request, response) => {
    void text(request).then((body) => response.end(JSON.stringify({ url: request.url, headers: request.headers, body })));
  });
}

const jsonIn = (response: string): unknown => JSON.parse(response.slice(response.indexOf('{'), response.lastIndexOf('}') + 1));
const ESTABLISHED = 'HTTP/1.1 200 Connection Established\r\n\r\n';

describe('the proxy of a sandbox', () => {
  it('tunnels to the address that it checked, with early bytes and a half-closed connection', async () => {
    const proxy = await startProxy(echo(), { 'api.test:443': 'public' });
    const payload = 'x'.repeat(1_000_000);
    const received = await buffer(proxy.open().end(`CONNECT API.test.:443 HTTP/1.1\r\n\r\n${payload}`));
    expect(received.equals(Buffer.from(ESTABLISHED + payload))).toBe(true);
    expect(proxy).toMatchObject({ resolved: ['api.test'], connected: ['1.2.3.4:443'], notes: [] });
  });

  it.each([
    ['covers a source’s page', 'source.invalid/a/', 20_000],
    ['covers a source’s package', 'source.invalid/a.whl', 20_000],
    ['leaves out a request to the models', `${OWN_ADDRESS}/v1/models`, 0],
  ])('the limit of the bandwidth %s', async (_name, address, expected) => {
    const bulk = new BulkWork(realHost(), false);
    bulk.update({ ...UNKNOWN_VITALS, limits: [{ bandwidthMbit: 4 }] });
    const [take, payload] = [vi.spyOn(bulk, 'take'), '~'.repeat(20_000)];
    const server = createHttpServer((_request, response) => response.setHeader('content-type', 'text/html').end(payload));
    const url = new URL(`http://127.0.0.1:${await listen(server)}`);
    const handlers = new Map([
      [
        'source.invalid:80',
        createRelay({ source: { url }, alias: 'http://source.invalid', hasLinks: true, proxy: undefined, authorities: [] }),
      ],
      [OWN_ADDRESS, serveGridModels(() => url.href, 'key')],
    ]);
    const proxy = await startProxy(echo(), {}, { bulk, handlers });
    expect((await proxy.ask(`GET http://${address}`)).replaceAll(/[^~]/g, '')).toBe(payload);
    expect(take.mock.settledResults.reduce((sum, { value }) => sum + value, 0)).toBe(expected);
  });

  it.each(['tunnel', 'request', 'last words'])('passes each byte through the limit of the bandwidth: %s', async (kind) => {
    const bulk = new BulkWork(realHost(), false);
    bulk.update({ ...UNKNOWN_VITALS, limits: [{ bandwidthMbit: 4 }] });
    const [take, payload] = [vi.spyOn(bulk, 'take'), '~'.repeat(100_000)];
    // This server ends first, so the client's socket closes while its bytes still wait.
    const heard = Promise.withResolvers<string>();
    const listener = createServer({ allowHalfOpen: true }, (socket) => heard.resolve(text(socket.end())));
    const proxy = await startProxy({ tunnel: echo(), request: mirror() }[kind] ?? listener, { 'api.test:80': 'public' }, { bulk });
    const reply = await (kind === 'request'
      ? proxy.ask('PUT http://api.test/', `content-length: ${payload.length}\r\n\r\n${payload}`)
      : text(proxy.open().end(`CONNECT api.test:80 HTTP/1.1\r\n\r\n${payload}`)));
    expect((kind === 'last words' ? await heard.promise : reply).replaceAll(/[^~]/g, '').length).toBe(payload.length);
    const bytes = { upload: 0, download: 0, disk: 0 };
    for (const [index, [, channel]] of take.mock.calls.entries()) bytes[channel] += await take.mock.results[index]?.value;
    expect([bytes.upload, bytes.download >= payload.length]).toEqual([payload.length, kind !== 'last words']);
  });

  it('forwards plain HTTP with the checked host and without the headers of the connection', async () => {
    const proxy = await startProxy(mirror(), { 'api.test:80': 'public' });
    const headers =
      'host: other.test\r\nconnection: x-hop\r\nx-hop: 1\r\nproxy-authorization: a\r\nx-kept: 1\r\ntransfer-encoding: chunked\r\n';
    expect(jsonIn(await proxy.ask('GET http://api.test/a?b=c', `${headers}\r\n2\r\nhi\r\n0\r\n\r\n`))).toEqual({
      url: '/a?b=c',
      headers: { host: 'api.test', 'x-kept': '1', 'transfer-encoding': 'chunked', connection: 'close' },
      body: 'hi',
    });
  });

  it('streams a response, and cancels the request when the client leaves', async () => {
    const server = createHttpServer((_request, response) => void response.write('first'));
    const client = (await startProxy(server, { 'api.test:80': 'public' })).send('GET http://api.test/ HTTP/1.1\r\n\r\n');
    const [{ socket }] = (await once(server, 'request')) as [IncomingMessage];
    const closed = new Promise((resolve) => socket.once('close', resolve));
    let received = '';
    for await (const chunk of client) if ((received += String(chunk)).includes('first')) break;
    await closed;
    expect(received).toMatch(/^HTTP\/1.1 200/);
  });

  it('refuses another host or port before it resolves the name, and logs each refusal once', async () => {
    const proxy = await startProxy(echo(), { 'api.test:443': 'public' });
    for (const line of ['CONNECT other.test:443', 'CONNECT other.test:443', 'CONNECT api.test:22', 'GET http://api.test:443@other.test/']) {
      expect(await proxy.ask(line)).toMatch(/^HTTP\/1.1 403 .*corpgrid: host /s);
    }
    expect(proxy).toMatchObject({ resolved: [], connected: [], notes: ['host other.test:443', 'host api.test:22', 'host other.test:80'] });
  });

  it('refuses an allowed name if any of its addresses is nearer than its rule permits', async () => {
    const hosts = {
      'intranet.test:1': 'public',
      'intranet.test:2': 'private',
      'mixed.test:1': 'private',
      '127.0.0.1:1': 'private',
    } as const;
    const proxy = await startProxy(echo(), hosts);
    for (const target of ['intranet.test:1', 'mixed.test:1', '0x7f.1:1'])
      expect(await proxy.ask(`CONNECT ${target}`)).toMatch(/^HTTP\/1.1 403/);
    expect(proxy.notes).toEqual(['address intranet.test:1 private', 'address mixed.test:1 local', 'address 127.0.0.1:1 local']);
    expect(await text(proxy.open().end('CONNECT intranet.test:2 HTTP/1.1\r\n\r\n'))).toBe(ESTABLISHED);
    expect(proxy.connected).toEqual(['10.0.0.1:2']);
  });

  it('reports an unknown name, a malformed request and oversized headers', async () => {
    const proxy = await startProxy(echo(), { 'unknown.test:443': 'public' });
    expect(await proxy.ask('CONNECT unknown.test:443')).toMatch(/^HTTP\/1.1 502 .*cannot reach unknown.test:443: ENOTFOUND/s);
    for (const line of ['CONNECT unknown.test', 'CONNECT *:443', 'GET ftp://unknown.test:443/']) {
      expect(await proxy.ask(line)).toMatch(/^HTTP\/1.1 400/);
    }
    expect(await proxy.ask('GET http://unknown.test/', `x: ${'y'.repeat(17_000)}\r\n\r\n`)).toMatch(/^HTTP\/1.1 431/);
  });

  it('limits its connections and its lines in the log', async () => {
    const proxy = await startProxy(echo(), {});
    const held = Array.from({ length: MAX_CONNECTIONS }, () => proxy.open());
    await Promise.all(held.map((socket) => once(socket, 'connect')));
    expect(await text(proxy.open())).toBe('');
    await Promise.all(held.map((socket, n) => text(socket.end(`CONNECT host${n}.test:1 HTTP/1.1\r\n\r\n`))));
    expect([proxy.notes.length, proxy.notes[0], proxy.notes.at(-1)]).toEqual([
      21,
      expect.stringContaining('more than 128 connections'),
      'further network errors are not logged',
    ]);
  });

  it('passes requests to its handlers, however a client sends them', async () => {
    const handler: Handler = async (_request, response, { path }) => void response.end(`served ${path}`);
    const proxy = await startProxy(echo(), {}, { handlers: new Map([OWN_ADDRESS, 'own.invalid:80'].map((target) => [target, handler])) });
    expect(await proxy.ask('GET /a/../b?c')).toContain('served /b?c');
    expect(await proxy.ask('GET http://own.invalid/d')).toContain('served /d');
    const tunnel = proxy.send('CONNECT own.invalid:80 HTTP/1.1\r\n\r\n');
    await once(tunnel, 'readable');
    tunnel.write('GET /e HTTP/1.1\r\nconnection: close\r\n\r\n');
    expect(await text(tunnel)).toContain('served /e');
  });
});

describe('behind the machine’s own proxy', () => {
  const url = 'http://user:p%40ss@upstream.test:8080';
  const upstream = { http_proxy: url, https_proxy: url, no_proxy: 'api.test' };
  const authorization = `Basic ${btoa('user:p@ss')}`;

  it('tunnels to a name that only the upstream resolves, and reports the upstream’s refusal', async () => {
    const server = createHttpServer().on('connect', (request, socket) => {
      const isAllowed = request.url === 'outside.test:443' && request.headers['proxy-authorization'] === authorization;
      socket.end(isAllowed ? 'HTTP/1.1 200 OK\r\n\r\nbanner' : 'HTTP/1.1 407 No\r\n\r\n');
    });
    const proxy = await startProxy(server, { 'outside.test:443': 'public', 'outside.test:22': 'public' }, { upstream });
    expect(await proxy.ask('CONNECT outside.test:443')).toBe(`${ESTABLISHED}banner`);
    expect(await proxy.ask('CONNECT outside.test:22')).toMatch(/^HTTP\/1.1 502 .*status 407/s);
  });

  it('forwards plain HTTP, keeps to NO_PROXY, and still refuses private addresses', async () => {
    const proxy = await startProxy(
      mirror(),
      { 'outside.test:80': 'public', 'api.test:80': 'public', 'intranet.test:80': 'public' },
      { upstream },
    );
    expect(jsonIn(await proxy.ask('GET http://outside.test/a'))).toMatchObject({
      url: 'http://outside.test/a',
      headers: { 'proxy-authorization': authorization },
    });
    expect(await proxy.ask('GET http://api.test/a')).not.toContain('proxy-authorization');
    expect(await proxy.ask('GET http://intranet.test/a')).toMatch(/^HTTP\/1.1 403/);
    expect(proxy.connected).toEqual(['10.0.0.2:8080', '1.2.3.4:80']);
  });
});

it('sends loopback through the proxy only if a host there is allowed', () => {
  expect(proxyVariables(['api.test:443'])['NO_PROXY']).toBe('localhost,127.0.0.1,::1');
  expect(proxyVariables(['127.0.0.1:8000'])['no_proxy']).toBe('localhost,::1');
});
