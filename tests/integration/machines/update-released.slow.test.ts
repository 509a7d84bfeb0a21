import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { version } from '#runtime/programs/locations.js';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { installRelease } from '#tests/support/release.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { createMachine, untilJoined } from '#tests/support/test-machine.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

// The first release has no join line, and update-fleet.slow.test.ts has the newest.
const VERSIONS = {
  a82aa617: '0.1.0',
  '889ad600': '0.1.0',
  ea80240e: '0.1.0',
  '1eaf9045': '0.2.0',
  '87641a5f': '0.3.0',
  a21b99013: '0.4.0',
};

it.each(Object.entries(VERSIONS))('a machine that joined the release %s updates to this version', async (commit, released) => {
  const program = installRelease(commit);
  const grid = await startTestGrid({ environment: { CORPGRID_TLS: 'auto' }, program });
  const [keyFolder, file] = [path.join(grid.folder, 'release-key'), path.join(grid.folder, 'agent.release')];
  const publicKey = (await grid.corpgrid('release', 'key', '--key-dir', keyFolder)).stdout.trim();
  const login = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_PIN: grid.pin ?? '' };
  const token = await runCorpgrid(['tokens', 'create', '--json', '--updates', publicKey], login, grid.folder, program);
  const { join: line } = JSON.parse(token.stdout) as { join: string };
  const machine = createMachine();
  onTestFinished(() => machine.end());
  const { id, agentVersion } = await untilJoined(grid, 'desk', machine.start(`${line} --no-service --name desk --while-in-use --slots 1`));
  expect(agentVersion).toBe(released);
  // The old agent makes the new one install each engine that the machine has.
  expect(await machine.run('.local/bin/corpgrid engines install cpu')).toMatchObject({ code: 0 });

  await grid.coordinator.stop();
  await grid.restartCoordinator();
  await waitUntil('the outdated agent is connected', async () => (await grid.client.device(id)).load !== null);
  expect(await grid.corpgrid('release', 'create', file, '--key-dir', keyFolder)).toMatchObject({ code: 0 });
  expect(await grid.corpgrid('update', file)).toMatchObject({ code: 0, stdout: expect.stringContaining('1 updated') });
  expect(await grid.client.device(id)).toMatchObject({ agentVersion: version() });
  expect(await machine.run('.local/bin/corpgrid --version')).toEqual({ code: 0, output: `${version()}\n` });
  expect(await grid.corpgrid('run', '--no-workdir', '--', 'echo', 'updated')).toMatchObject({ code: 0, stdout: 'updated\n' });
});
