import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';

import { expect, it, onTestFinished } from 'vitest';

import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { nodeRequest } from '#runtime/net/node-request.ts';
import { scriptedHttp } from '#tests/support/scripted-http.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

it('a connection reset in the middle of a response does not crash the process', async () => {
  let response: ServerResponse | undefined;
  const { url } = await scriptedHttp({ '/sweep': (given) => void (response = given).write('{') });
  const answer = await nodeRequest(new URL('/sweep', url), { method: 'POST', body: '{}' });
  response?.socket?.resetAndDestroy();
  await expect(answer.text()).rejects.toThrow('aborted');
});

async function serve(listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1');
  const sockets = [];
  server.on('connection', (socket) => sockets.push(socket));
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { url: new URL(`http://127.0.0.1:${server.address().port}`), sockets };
}

async function* streamOf(...pieces) {
  for (const piece of pieces) yield typeof piece === 'function' ? piece() : piece;
}

it('streams bodies of any size both ways over one connection', async () => {
  const { url, sockets } = await serve((request, response) => void joinChunks(request).then((bytes) => response.end(bytes)));
  for (const size of [0, 1, 65_536, 1024 ** 2 + 1, 9e6]) {
    const bytes = seededBytes(size);
    const reply = await nodeRequest(url, { method: 'PUT', body: streamOf(bytes.subarray(0, size >> 1), bytes.subarray(size >> 1)) });
    expect(hash('sha256', await joinChunks(reply.body))).toBe(hash('sha256', bytes));
  }
  expect(sockets).toHaveLength(1);
});

it('repeats a GET on a connection that the server has closed, and gives a POST a new one', async () => {
  const used = new Set();
  const { url } = await serve(({ socket }, response) => (used.has(socket) ? socket.destroy() : used.add(socket) && response.end('ok')));
  for (const method of ['GET', 'GET', 'POST', 'POST', 'GET']) expect(await (await nodeRequest(url, { method })).text()).toBe('ok');
});

it('returns a refusal that comes before the end of an upload, and stops reading the body', async () => {
  const { url } = await serve((_request, response) => response.writeHead(413).end('too large'));
  const { promise: hasStopped, resolve } = Promise.withResolvers();
  async function* endless() {
    try {
      for (;;) yield Buffer.alloc(65_536);
    } finally {
      resolve(true);
    }
  }
  const reply = await nodeRequest(url, { method: 'PUT', body: endless() });
  expect([reply.status, await reply.text(), await hasStopped]).toEqual([413, 'too large', true]);
});

it('passes on the error of a body, and the reason of an abort', async () => {
  const { url } = await serve((request, response) => request.method === 'GET' && response.write('start'));
  const cause = new Error('the file has changed');
  const failing = streamOf(Buffer.from('a'), () => Promise.reject(cause));
  await expect(nodeRequest(url, { method: 'PUT', body: failing })).rejects.toMatchObject({ cause });
  const stop = new AbortController();
  const text = (await nodeRequest(url, { signal: stop.signal })).text();
  stop.abort(cause);
  await expect(text).rejects.toBe(cause);
});

it('fails a body that is aborted after it has arrived, instead of ending it early', async () => {
  const { promise: sent, resolve } = Promise.withResolvers();
  const { url } = await serve((_request, response) => response.end(Buffer.alloc(1_120_000), resolve));
  const stop = new AbortController();
  const pieces = (await nodeRequest(url, { signal: stop.signal })).body[Symbol.asyncIterator]();
  await Promise.all([pieces.next(), sent]);
  stop.abort(new Error('stopped'));
  await expect(Array.fromAsync(pieces)).rejects.toThrow('stopped');
});

it('leaves alone the request that follows one whose body is read late', async () => {
  const { promise: arrived, resolve } = Promise.withResolvers();
  const { url } = await serve((request, response) => (request.url === '/second' ? resolve(response) : response.end('first')));
  const pieces = (await nodeRequest(url, { method: 'POST' })).body[Symbol.asyncIterator]();
  await pieces.next();
  const second = nodeRequest(new URL('/second', url), { method: 'POST' });
  const response = await arrived;
  await Array.fromAsync(pieces);
  response.end('second');
  expect(await (await second).text()).toBe('second');
});
