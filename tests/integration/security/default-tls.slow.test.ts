import path from 'node:path';

import { expect, it } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const EXPOSED = ['--listen', '0.0.0.0'];

it('a grid of loopback machines gets TLS beyond loopback, and its agent and commands follow', async () => {
  const environment = { CORPGRID_CREDENTIALS: path.join(await temporaryFolder('login'), 'credentials.json') };
  const more = [...EXPOSED, '--tls', 'off'];
  const grid = await startTestGrid({ environment, more, withAgent: true });
  const neighbour = await grid.startAgent('neighbour');
  await untilPresent(grid, [neighbour.device]);
  await neighbour.stop();
  await grid.coordinator.stop();
  more.splice(-2);
  await grid.restartCoordinator();
  expect((await runCorpgrid(['whoami'], environment)).stdout).toContain('at https://127.0.0.1');
  const hello = await runCorpgrid(['run', '--no-workdir', '--', 'echo', 'hello'], environment);
  expect(hello).toMatchObject({ code: 0, stdout: 'hello\n' });
});

it('a grid with a machine on plain HTTP does not start until its admin has chosen', async () => {
  const more = [...EXPOSED, '--tls', 'off'];
  const grid = await startTestGrid({ more });
  // The connection's two addresses differ, as those of another host do.
  const remote = await grid.startAgent('remote', { url: grid.url.replace('127.0.0.1', '127.0.0.2') });
  await untilPresent(grid, [remote.device]);
  await remote.stop();
  async function restartWith(...options: string[]): Promise<string> {
    await grid.coordinator.stop();
    more.splice(0, Infinity, ...options);
    await grid.restartCoordinator();
    return grid.coordinator.output();
  }
  expect(await restartWith()).toContain('"http://');
  await expect(restartWith(...EXPOSED)).rejects.toThrow(/ended with 2[^]*a machine has joined[^]*--tls auto[^]*--tls off/);
  expect(await restartWith(...EXPOSED, '--tls', 'auto')).toContain('"https://');
  expect(await restartWith(...EXPOSED)).toContain('"https://');
});
