import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { startGrid } from '#tests/support/grid.ts';
import { createMachine, createToken, untilJoined } from '#tests/support/test-machine.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

it('an update skips a paused desk and goes on, and the desk follows when its pause ends', async () => {
  const grid = await startGrid({ environment: { CORPGRID_TLS: 'auto' } });
  onTestFinished(() => grid.end());
  const keyFolder = path.join(grid.folder, 'release-key');
  const publicKey = (await grid.corpgrid('release', 'key', '--key-dir', keyFolder)).stdout.trim();
  const { join: line } = await createToken(grid, '--uses', '2', '--updates', publicKey);
  const [desk, next] = [createMachine(), createMachine()];
  for (const machine of [desk, next]) onTestFinished(() => machine.end());
  await desk.run('mkdir -p root/run/systemd/sessions root/sys/class root/proc');
  const withLogind = 'env CORPGRID_SYSTEM_ROOT="$PWD/root"';
  const { id } = await untilJoined(grid, 'desk', desk.start(`${withLogind} ${line} --no-service --name desk --slots 1`));
  await untilJoined(grid, 'next', next.start(`${line} --no-service --name next --while-in-use --slots 1`));
  await desk.run('.local/bin/corpgrid agent pause');
  await waitUntil('it is paused', async () => (await grid.client.device(id)).paused !== undefined);
  const file = path.join(grid.folder, 'paused.release');
  await grid.corpgrid('release', 'create', file, '--key-dir', keyFolder);
  for (const outcome of ['updated', 'current']) {
    const { stdout, code } = await grid.corpgrid('update', file, 'desk', 'next', '--parallel', '1');
    expect(stdout).toMatch(/^desk \S+ skipped: its user has paused it/m);
    expect([code, stdout.trim().split('\n').at(-1)]).toEqual([1, `1 ${outcome}, 1 skipped`]);
  }
  await desk.run('.local/bin/corpgrid agent resume');
  const release = sha256Hex(readFileSync(file));
  await waitUntil('the desk is updated', async () => (await grid.client.device(id)).release === release);
});
