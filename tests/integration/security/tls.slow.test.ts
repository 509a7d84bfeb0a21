import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, symlink } from 'node:fs/promises';
import { connect } from 'node:net';
import path from 'node:path';
import { promisify } from 'node:util';

import { io } from 'socket.io-client';
import { expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { pinnedAgent } from '#runtime/net/pinned.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { expectRight } from '#tests/faults/evidence.ts';
import { startAgents, startTestGrid } from '#tests/faults/grid-under-test.ts';
import { paintAlone, submitPicture } from '#tests/support/fault-job.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const OTHER_PIN = `sha256//${'A'.repeat(43)}=`;
/** Tiles that are too large to travel inside messages. */
const PICTURE = { side: 128, tile: 64, samples: 2 };

it('two coordinators with --tls auto have one pin, which every kind of client checks', async () => {
  const database = await openDatabase({ dataFolder: await temporaryFolder('tls'), log: { info() {}, warn() {}, error() {} } });
  onTestFinished(() => database.close());
  const grid = await startTestGrid({ environment: { CORPGRID_TLS: 'auto', DATABASE_URL: database.url } });
  const { url, pin = '', adminKey: key } = grid;
  expect(url).toMatch(/^https:/);

  const curl = (...args: string[]) => promisify(execFile)('curl', ['-sS', '--noproxy', '*', ...args, `${url}/healthz`]);
  expect((await curl('-k', '--pinnedpubkey', pin)).stdout).toContain('"ok"');
  expect((await curl('--cacert', path.join(grid.folder, 'data/tls/cert.pem'))).stdout).toContain('"ok"');
  await expect(curl('-k', '--pinnedpubkey', OTHER_PIN)).rejects.toMatchObject({ code: 90 });

  const { token, pin: announced } = (await grid.client.post('/api/tokens', {})) as { token: string; pin: string };
  expect(announced).toBe(pin);
  const state = path.join(grid.folder, 'refused');
  const refused = await runCorpgrid(['agent', '--url', url, '--pin', OTHER_PIN, '--token', token, '--state', state]);
  expect(refused).toMatchObject({ code: 3, stderr: expect.stringContaining('does not match the pin') });
  expect(existsSync(path.join(state, 'grid.json'))).toBe(false);
  expect(await grid.corpgrid('jobs')).toMatchObject({ code: 0 });
  expect(await grid.corpgrid('jobs', '--pin', 'none')).toMatchObject({ code: 3, stderr: expect.stringContaining('CORPGRID_PIN') });

  for (const transport of ['polling', 'websocket']) {
    const socket = io(url, { auth: { key }, transports: [transport], forceNew: true, agent: pinnedAgent(new URL(url)) as never });
    expect(await socket.timeout(60_000).emitWithAck('devices')).toEqual({ ok: true, value: [] });
    socket.disconnect();
  }

  // The agents are connected to the first coordinator and the job is submitted to the second, so the peer link carries its shards or its state.
  const [agent] = await startAgents(grid, ['a', 'b']);
  await agent?.stop();
  await grid.startAgent('a', { environment: { CORPGRID_PIN: '' } });
  await mkdir(path.join(grid.folder, 'second'), { mode: 0o700 });
  await symlink(path.join(grid.folder, 'data/objects'), path.join(grid.folder, 'second/objects'));
  const second = await grid.joinCoordinator({ folder: 'second' });
  const client = createGridClient({ url: second.url, key, pin });
  await expectRight(grid, await submitPicture(client, PICTURE), await paintAlone(PICTURE));
  expect(second.output()).not.toContain('do not answer');

  // A connection that never completes its handshake does not delay the shutdown.
  const silent = connect(Number(new URL(second.url).port), '127.0.0.1').on('error', () => {});
  await once(silent, 'connect');
  expect(await second.stop()).toBe(0);
});
