import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { parseEnv } from 'node:util';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';

import { background, type Background, createScaledPool, loginOf } from './steps.ts';

/** `corpgrid pools autoscale` with shell scripts as its command. */

let grid: Grid;
let key: string;
beforeAll(async () => {
  grid = await startGrid();
  key = await createScaledPool(grid, 'lab');
  await grid.corpgrid('run', '--no-workdir', '--no-wait', '--array', '1-5', '--', 'true');
});
afterAll(() => grid.end());

function autoscale(script: string, ownKey = key): Background {
  const command = [process.execPath, CORPGRID, 'pools', 'autoscale', 'lab', '--max', '2', '--', 'sh', '-c', script];
  const autoscaler = background(command, { cwd: grid.folder, env: { ...loginOf(grid, ownKey), HEADER: `Bearer ${ownKey}` } });
  onTestFinished(() => autoscaler.stop());
  return autoscaler;
}

it('the key of another pool is refused', async () => {
  const autoscaler = autoscale('true', await createScaledPool(grid, 'other'));
  expect(await autoscaler.exited).not.toBe(0);
  await expect.poll(autoscaler.output).toContain('this key is not for the pool lab');
});

it('a failed command’s output is shown without its token, which is revoked, and the wait doubles', async () => {
  const { output } = autoscale('echo "no partition for $CORPGRID_TOKEN" >&2; exit 3');
  await expect.poll(output).toMatch(/exit code 3\nno partition for \(the token\)\n[^]* in 5 s [^]* in 10 s /);
  expect(await grid.client.get('/api/tokens')).toEqual([]);
});

it('the bound holds across a restart, and a command gets no key, but a single-use token without trust or building', async () => {
  const file = path.join(grid.folder, 'environments');
  writeFileSync(file, '');
  const first = autoscale('env >> environments');
  await expect.poll(first.output).toContain('0 running, 2 requested');
  await first.stop('SIGKILL');
  const second = autoscale('env >> environments');
  await expect.poll(second.output).toContain('work is waiting: 0 running, 2 requested');
  await second.stop();
  const text = readFileSync(file, 'utf8');
  expect(text.match(/^CORPGRID_TOKEN=/gm)).toHaveLength(2);
  expect(text.includes(key)).toBe(false);

  const environment = { CORPGRID_TOKEN: parseEnv(text)['CORPGRID_TOKEN'] ?? '' };
  const { device } = await grid.startAgent('node', { environment, slots: 0 });
  const summary = await grid.client.get(`/api/devices/${device}`);
  expect(summary).toMatchObject({ temporary: true, pools: ['lab'] });
  expect(summary).not.toMatchObject({ trusted: true });
  expect(await grid.client.get('/api/builders')).toEqual([]);
  await expect(grid.startAgent('again', { environment })).rejects.toThrow(/token/);
});
