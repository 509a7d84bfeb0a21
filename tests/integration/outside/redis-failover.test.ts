import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { Redis } from 'ioredis';
import { expect, it, onTestFinished } from 'vitest';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import type { Presence } from '#runtime/presence/presence.ts';
import { connectRedis } from '#runtime/presence/redis-connection.ts';
import { openRedisPresence } from '#runtime/presence/redis-presence.ts';
import { startDaemon } from '#tests/support/daemon.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { startProxy } from '#tests/support/proxy.ts';
import { type RedisServer, startRedis } from '#tests/support/redis-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const PASSWORD = 'p@ss word';

async function server(): Promise<RedisServer & { readonly admin: Redis }> {
  const started = await startRedis({ password: PASSWORD });
  const admin = new Redis({ port: started.port, host: '127.0.0.1', password: PASSWORD }).on('error', () => {});
  onTestFinished(() => {
    admin.disconnect();
    return started.end();
  });
  await admin.config('SET', 'masterauth', PASSWORD, 'repl-diskless-sync-delay', '0');
  return { ...started, admin };
}

async function replicatedPair(): Promise<Record<'primary' | 'replica', Awaited<ReturnType<typeof server>>>> {
  const [primary, replica] = [await server(), await server()];
  await replica.admin.replicaof('127.0.0.1', primary.port);
  await waitUntil('the replica is in sync', async () => (await replica.admin.info('replication')).includes('master_link_status:up'));
  return { primary, replica };
}

async function presenceAt(url: string): Promise<Presence> {
  const client = await connectRedis(url);
  const presence = await openRedisPresence({
    client,
    host: realHost(),
    log: logRecord(),
    coordinator: 'c',
    randomId: randomUUID,
    known: async () => [],
  });
  onTestFinished(() => presence.close());
  await presence.set('before', '1', 600_000);
  return presence;
}

async function expectPresenceOn(admin: Redis, presence: Presence): Promise<void> {
  await presence.set('after', '1', 600_000);
  await expect.poll(async () => (await admin.zrange('{corpgrid:presence}:due', '0', '-1')).toSorted()).toEqual(['after', 'before']);
}

it('presence leaves a demoted primary whose connection stays open', async () => {
  const { primary, replica } = await replicatedPair();
  const address = await startProxy(primary.url);
  onTestFinished(() => address.close());
  const presence = await presenceAt(address.url.replace('http://', `redis://:${encodeURIComponent(PASSWORD)}@`));
  await replica.admin.replicaof('NO', 'ONE');
  await primary.admin.replicaof('127.0.0.1', replica.port);
  address.redirect(replica.url);
  await expectPresenceOn(replica.admin, presence);
});

it('presence follows Sentinel to the new primary', async () => {
  const { primary, replica } = await replicatedPair();
  const [port, unused] = [await choosePort(realHost(), null), await choosePort(realHost(), null)];
  const config = path.join(await temporaryFolder('sentinel'), 'sentinel.conf');
  const watch = [`monitor grid 127.0.0.1 ${primary.port} 1`, `auth-pass grid "${PASSWORD}"`, 'down-after-milliseconds grid 1000'];
  await writeFile(config, [`port ${port}`, 'bind 127.0.0.1', 'requirepass other', ...watch.map((line) => `sentinel ${line}`)].join('\n'));
  const sentinel = await startDaemon(['redis-server', config, '--sentinel'], port);
  onTestFinished(() => sentinel.end());
  // The first Sentinel of the address is down.
  const url = (master: string): string =>
    `redis+sentinel://:${encodeURIComponent(PASSWORD)}@127.0.0.1:${unused}?master=${master}&sentinel=127.0.0.1:${port}&sentinelPassword=other`;
  await expect(connectRedis(url('unknown'))).rejects.toMatchObject({ code: 'UNREACHABLE', fix: expect.stringContaining('?master=') });
  await expect(connectRedis(url(''))).rejects.toMatchObject({ code: 'BAD_CONFIGURATION' });

  const presence = await presenceAt(url('grid'));
  await waitUntil('Sentinel knows the replica', () => sentinel.output().includes('+slave'));
  await primary.kill();
  await waitUntil('Sentinel has promoted it', () => sentinel.output().includes('+switch-master'));
  await expectPresenceOn(replica.admin, presence);
});
