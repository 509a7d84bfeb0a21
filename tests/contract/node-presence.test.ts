import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { realHost } from '#runtime/host.ts';
import { type NodePresence, watchNodes } from '#runtime/presence/node-presence.ts';
import { connectRedis } from '#runtime/presence/redis-connection.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { startRedis, type RedisServer } from '#tests/support/redis-server.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

let server: RedisServer;
beforeAll(async () => {
  server = await startRedis();
});
afterAll(() => server.end());

async function node(id: string): Promise<NodePresence> {
  const presence = watchNodes({ client: await connectRedis(server.url), host: realHost(), id });
  onTestFinished(() => presence.close());
  return presence;
}

it('reports no node as absent after Redis itself stalled', async () => {
  const [client, host] = [await connectRedis(server.url), virtualHost(1)];
  const here = watchNodes({ client, host, id: 'here' });
  onTestFinished(() => here.close());
  const admin = await connectRedis(server.url);
  onTestFinished(() => admin.disconnect());
  const beat = (at: number): Promise<unknown> => admin.zadd('{corpgrid:presence}:nodes', at, 'another');
  const answers: boolean[] = [];
  async function read(): Promise<void> {
    await host.advance(250);
    // Replies arrive in request order.
    await client.ping();
    await host.settle();
    answers.push(here.isAbsent('another'));
  }
  await beat(Date.now());
  await read();
  // The other node's last heartbeat before Redis stalled.
  await beat(Date.now() - 5_000);
  for (let heartbeats = 0; heartbeats <= 4; heartbeats++) await read();
  expect(answers).toEqual([false, false, false, false, false, true]);
});

it('reports a coordinator that stops its heartbeats as absent, and none while Redis is unavailable', async () => {
  const [here, there] = [await node('here'), await node('there')];
  expect(here.isAbsent('there')).toBe(false);
  expect(here.isAbsent('never seen')).toBe(false);
  there.close();
  await waitUntil('the node is reported missing', async () => here.isAbsent('there'));
  expect([here.isAbsent('here'), here.isAbsent('never seen')]).toEqual([false, false]);

  server.freeze();
  await waitUntil('the cached state is stale', async () => !here.isAbsent('there'));
  server.thaw();
  await waitUntil('the node is reported missing again', async () => here.isAbsent('there'));
  await node('there');
  await waitUntil('the node is present again', async () => !here.isAbsent('there'));
});
