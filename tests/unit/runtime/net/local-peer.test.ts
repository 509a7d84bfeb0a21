import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { promisify } from 'node:util';

import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';

import { GridUpstream } from '#bin/proxy/grid-upstream.ts';
import { startModelProxy } from '#bin/proxy/model-proxy.ts';
import { localPeerCheck } from '#runtime/net/local-peer.ts';
import type { TunnelEnd } from '#runtime/tunnel/tunnel-end.ts';
import { LocalPorts } from '#sdk/client/publish/local-ports.ts';

const OTHER_UID = 54_321;
const CLIENT = `
  const [host, port, uid] = process.argv.slice(1);
  process.setuid(Number(uid));
  const socket = net.connect(port, host).on('error', (error) => console.log(error.code));
  socket.write('GET / HTTP/1.1\\r\\nHost: localhost\\r\\nConnection: close\\r\\n\\r\\n');
  socket.pipe(process.stdout);`;
const ROUTES = [
  ['127.0.0.1', '127.0.0.1'],
  ...(existsSync('/proc/net/if_inet6')
    ? [
        ['::1', '::1'],
        ['::ffff:127.0.0.1', '127.0.0.1'],
        ['127.0.0.1', '::ffff:127.0.0.1'],
      ]
    : []),
];

async function requestAs(uid: number, host: string, port: number | string): Promise<string> {
  return (await promisify(execFile)(process.execPath, ['-e', CLIENT, host, String(port), String(uid)])).stdout;
}

async function listen(host: string) {
  const server = createServer({ allowHalfOpen: true }).listen(0, host);
  await once(server, 'listening');
  const accepted = once(server, 'connection').then(([socket]) => socket as Socket);
  onTestFinished(async () => {
    server.close();
    (await accepted).destroy();
  });
  return { port: (server.address() as AddressInfo).port, accepted };
}

afterEach(() => void vi.unstubAllEnvs());

// macOS asks lsof, which Linux has too.
describe.runIf(process.platform === 'linux').each(['linux', 'darwin'] as const)('a local listener on %s', (platform) => {
  it.each(ROUTES)('accepts its own user from %s on %s, also after a half close', async (from, on) => {
    const { port, accepted } = await listen(on);
    connect(port, from).end();
    await once((await accepted).resume(), 'end');
    expect(await localPeerCheck(platform)(await accepted)).toBeUndefined();
  });

  it('refuses a list of users that has no ids', () => {
    vi.stubEnv('CORPGRID_ALLOW_UIDS', 'root');
    expect(localPeerCheck).toThrow('not a list of user ids');
  });

  describe.runIf(process.getuid?.() === 0)('with a second user', () => {
    it.each(ROUTES)('refuses that user from %s on %s', async (from, on) => {
      const { port, accepted } = await listen(on);
      const request = requestAs(OTHER_UID, from, port);
      const refusal = await localPeerCheck(platform)(await accepted);
      (await accepted).end();
      await request;
      expect(refusal).toMatchObject({ code: 'FORBIDDEN', fix: expect.stringContaining(`CORPGRID_ALLOW_UIDS=${OTHER_UID}`) });
    });

    it('does not take a closed socket for root’s', async () => {
      const { port, accepted } = await listen('127.0.0.1');
      const script = `process.setuid(${OTHER_UID}); net.connect(${port}, '127.0.0.1', () => process.exit())`;
      await promisify(execFile)(process.execPath, ['-e', script]);
      expect(await localPeerCheck(platform)(await accepted)).toMatchObject({ code: 'FORBIDDEN' });
    });
  });
});

describe.runIf(process.platform === 'linux' && process.getuid?.() === 0)('a second user', () => {
  it.each([
    ['', '403'],
    [`7,${OTHER_UID}`, '200'],
    ['all', '200'],
  ])('the proxy with CORPGRID_ALLOW_UIDS=%s answers %s', async (uids, status) => {
    vi.stubEnv('CORPGRID_ALLOW_UIDS', uids);
    const grid = new GridUpstream(() => ({ url: 'http://127.0.0.1:1', key: 'unused', pin: undefined }));
    const proxy = await startModelProxy({ port: 0, grid, origins: [], onError: () => undefined });
    onTestFinished(() => proxy.close());
    expect(await requestAs(OTHER_UID, '127.0.0.1', new URL(proxy.url).port)).toContain(`HTTP/1.1 ${status}`);
  });

  it('a published port resets that user’s connection', async () => {
    const published = await LocalPorts.listen([{ port: 8_888, local: 0 }]);
    onTestFinished(() => published.close());
    published.use({ isClosed: false, open: (socket: Socket) => void socket.resume().end('served') } as unknown as TunnelEnd);
    const [{ local }] = published.ports;
    expect(await requestAs(OTHER_UID, '127.0.0.1', local)).toMatch(/^E(CONNRESET|PIPE)/);
    expect(await requestAs(0, '127.0.0.1', local)).toBe('served');
  });
});
