import { spawnSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { nodeFlags, simulationFlags } from '#bin/launcher/node-flags.js';

it.each(['up', 'agent'])('this Node starts with the flags of `corpgrid %s`', (command) => {
  expect(spawnSync(process.execPath, [...nodeFlags([command]), '--eval', ''], { encoding: 'utf8' })).toMatchObject({
    status: 0,
    stderr: '',
  });
});

it('this Node starts with the flags of the simulation', () => {
  expect(spawnSync(process.execPath, [...simulationFlags(), '--eval', ''], { encoding: 'utf8' })).toMatchObject({ status: 0, stderr: '' });
});

it('gives a flag that other versions may not know to Node 26 alone', () => {
  expect(nodeFlags(['agent'], 26)).toContain('--external-memory-accounted-in-global-limit');
  for (const major of [24, 27]) {
    expect(nodeFlags(['agent'], major)).toEqual([]);
    expect(simulationFlags(major)).toEqual([]);
    expect(nodeFlags(['up'], major)).not.toContain('--external-memory-accounted-in-global-limit');
  }
});

it('the young generation of an agent stays small, however many objects survive', () => {
  const program = `const kept = Array.from({ length: 3e6 }, (_, n) => ({ n }));
    v8.getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size / 2 ** 20`;
  const { stdout } = spawnSync(process.execPath, [...nodeFlags(['agent']), '--print', program], { encoding: 'utf8' });
  expect(Number.parseFloat(stdout)).toBeLessThanOrEqual(2 * 16);
});

it.each(['up', 'agent'])('`corpgrid %s` frees the buffers of a transfer without full collections', (command) => {
  const program = `const profiler = new v8.GCProfiler();
    profiler.start();
    for (let n = 0; n < 512; n++) Buffer.allocUnsafeSlow(2 ** 20);
    JSON.stringify(profiler.stop().statistics.map(({ gcType }) => gcType))`;
  const { stdout } = spawnSync(process.execPath, [...nodeFlags([command]), '--print', program], { encoding: 'utf8' });
  const types = JSON.parse(stdout) as string[];
  expect(new Set(types)).toEqual(new Set(['Scavenge']));
  // V8 starts one after every 64 MiB.
  expect(types.length).toBeGreaterThanOrEqual(7);
});

it('an agent package starts with only some of its flags, as an older release passes them', () => {
  const args = [...nodeFlags(['agent']).slice(0, -1), `${import.meta.dirname}/../../../../bin/machine.ts`, 'agent', '--help'];
  const ended = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 50_000 });
  expect(ended).toMatchObject({ status: 0, stdout: expect.stringContaining('Usage:') });
});
