import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';

import { expect, it, onTestFinished } from 'vitest';

import { connectRedis } from '#runtime/presence/redis-connection.ts';

it.each([
  ['localhost', ['localhost']],
  ['127.0.0.1', []],
])('rediss://%s sends the server names %j', async (host, expected) => {
  const names: string[] = [];
  const server = createServer({
    SNICallback(name, done) {
      names.push(name);
      done(new Error('no certificate'));
    },
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  await expect(connectRedis(`rediss://${host}:${(server.address() as AddressInfo).port}`)).rejects.toMatchObject({ code: 'UNREACHABLE' });
  expect(names).toEqual(expected);
});
