import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { expect, it } from 'vitest';

import { limitUnauthenticated } from '#gateway/sockets/limit-unauthenticated.ts';

const LARGE = 'x'.repeat(100_000);

it('a client whose key is verified after its upgrade to a WebSocket stays connected', async () => {
  const http = createServer();
  const server = new Server(http, { serveClient: false });
  const letIn = limitUnauthenticated(server.engine);
  const changed: Promise<unknown>[] = [];
  server.use((socket, next) => {
    const change = once(socket.conn, 'upgrade').then(() => {
      letIn(socket.conn);
      next();
    });
    changed.push(change);
  });
  server.on('connection', (socket) => socket.on('say', (text: string, received: (length: number) => void) => received(text.length)));
  http.listen(0, '127.0.0.1');
  await once(http, 'listening');

  const client = io(`http://127.0.0.1:${(http.address() as AddressInfo).port}`, { reconnection: false });
  try {
    expect(await client.timeout(60_000).emitWithAck('say', LARGE)).toBe(LARGE.length);
    expect(changed).toHaveLength(1);
  } finally {
    client.disconnect();
    await server.close();
  }
});
