import { fastify } from 'fastify';
import { expect, it } from 'vitest';

import { KeptStreams } from '#gateway/inference/kept-streams.ts';
import { streamRoutes } from '#gateway/inference/stream-routes.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { adminRouter } from '#tests/unit/gateway/admin-router.ts';

type Context = Parameters<typeof streamRoutes>[1];

it('a client that does not read a long retained stream is disconnected before it fills the memory', async () => {
  const host = virtualHost(1);
  const streams = new KeptStreams(host);
  const stream = streams.keep('a', 'key', { keepMs: 1_000, choices: 1 });
  const app = fastify({ forceCloseConnections: true });
  streamRoutes(adminRouter(app), { args: { host }, streams } as unknown as Context);
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  try {
    const response = await fetch(`${url}/v1/streams/a`, { headers: { authorization: 'Bearer k' } });
    expect(response.status).toBe(200);
    const event = `data: ${'x'.repeat(1024 ** 2)}\n\n`;
    // Faster than any client could read.
    for (let n = 0; n < 40; n++) stream?.append(event);
    stream?.end();
    await expect(response.text()).rejects.toThrow();
  } finally {
    streams.close();
    await app.close();
  }
});
