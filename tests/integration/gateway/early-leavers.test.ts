import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';

import { expect, it } from 'vitest';

import { whenClosed } from '#gateway/http/requests.ts';

it('a client that disconnects before a listener is attached is still detected', async () => {
  const received = Promise.withResolvers<string>();
  const server = createServer((_request, response) => {
    response.once('close', () => whenClosed(response, () => received.resolve('it is gone')));
    client.destroy();
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = request({ host: '127.0.0.1', port: (server.address() as AddressInfo).port });
  client.on('error', () => undefined).end();
  expect(await received.promise).toBe('it is gone');
  server.close();
  await once(server, 'close');
});
