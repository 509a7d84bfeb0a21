import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { beforeEach, expect, it, vi } from 'vitest';

import { readLimits } from '#agent/control/limits-file.ts';
import { writeMembership } from '#agent/state/enrol.ts';
import { cleanCaches, setLimits, showStatus } from '#bin/commands/agent/control-agent.ts';
import { changeOf } from '#bin/commands/setting-options.ts';
import { limitLines } from '#bin/terminal/agent-status-lines.ts';
import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function stoppedAgent(): Promise<string> {
  const folder = await temporaryFolder('agent');
  await writeMembership(folder, { url: 'http://127.0.0.1:1', device: 'dev-0123456789', gridKey: 'ab'.repeat(32), name: 'desk' });
  return folder;
}

const output: string[] = [];
const printed = (): unknown => JSON.parse(output.splice(0).join(''));
beforeEach(() => {
  output.length = 0;
  const write = vi.spyOn(process.stdout, 'write').mockImplementation((text) => output.push(String(text)) > 0);
  return () => write.mockRestore();
});

it('changes only the limits that are named, and removes one with none', async () => {
  const state = await stoppedAgent();
  await setLimits({ state, cores: '4', memory: '1.5G', disk: '20G', ownerAny: 'forbid', json: true });
  expect(printed()).toMatchObject({ applied: false, limits: { cores: 4, memoryMiB: 1536, diskMiB: 20_480, ownerAny: 'forbid' } });
  await setLimits({ state, cores: 'none', disk: 'none', hours: 'Sat-Sun', json: true });
  expect(await readLimits(state)).toEqual({ memoryMiB: 1536, hours: 'Sat-Sun', ownerAny: 'forbid' });
});

it('reads a bandwidth in bits or in bytes', () => {
  const rates = ['20Mbit', '20 Mbps', '20Mb/s', '2.5MB/s', '2.5M', '100kbit/s', '1MiB/s', '1Gbit', 'none'];
  expect(rates.map((bandwidth) => changeOf(MACHINE_SETTINGS, { bandwidth }).bandwidthMbit)).toEqual([
    20,
    20,
    20,
    20,
    20,
    0.1,
    8.389,
    1000,
    null,
  ]);
});

it.each([
  [{ hours: 'Mon-Fri 19-7' }, '--hours', 'Mon-Fri 19:00-07:00,Sat-Sun'],
  [{ hours: '' }, '--hours', 'Mon-Fri 19:00-07:00,Sat-Sun'],
  [{ memory: '8' }, '--memory', '8G'],
  [{ stayAwake: 'yes' }, '--stay-awake', 'on or off'],
  [{ suspendedMemory: 'little' }, '--suspended-memory', '8G'],
  [{ bandwidth: '20' }, '--bandwidth', '20Mbit'],
  [{ bandwidth: '0M' }, '--bandwidth', '20Mbit'],
  [{ metered: 'yes' }, '--metered', 'allow'],
  [{ disk: '0G' }, '--disk', '8G'],
  [{ cores: '0' }, '--cores', 'like 4'],
  [{ ownerAny: 'no' }, '--owner-any', 'forbid'],
])('refuses a bad limit with an example, and changes nothing: %o', async (bad, flag, example) => {
  const state = await stoppedAgent();
  const refusal = { code: 'BAD_CONFIGURATION', path: flag, fix: expect.stringContaining(example) };
  await expect(setLimits({ state, cores: '2', memory: '1G', ...bad })).rejects.toMatchObject(refusal);
  expect(await readLimits(state)).toEqual({});
});

it.each(['', '{"hours":', '{"hours":"evenings"}'])('does not show an unreadable limits.json as no limits: %j', async (text) => {
  const state = await stoppedAgent();
  await writeFile(path.join(state, 'limits.json'), text);
  await expect(showStatus({ state, json: true })).rejects.toMatchObject({ code: 'NOT_FOUND' });
  expect(printed()).toMatchObject({ reason: expect.stringContaining('limits.json cannot be read') });
  await expect(setLimits({ state })).rejects.toMatchObject({ code: 'BAD_CONFIGURATION', fix: expect.stringContaining('agent set') });
  await setLimits({ state, cores: '2', json: true });
  expect(await readLimits(state)).toEqual({ cores: 2, ownerAny: 'forbid' });
});

it('shows and empties the caches of an agent that is not running, and keeps its identity', async () => {
  const state = await stoppedAgent();
  await mkdir(path.join(state, 'bundles/one'), { recursive: true });
  await writeFile(path.join(state, 'bundles/one/payroll.csv'), 'x'.repeat(100));
  await expect(showStatus({ state, json: true })).rejects.toMatchObject({ code: 'NOT_FOUND' });
  expect(printed()).toMatchObject({ name: 'desk', state: 'offline', running: [], disk: { usedBytes: 100 } });
  await cleanCaches({ state, json: true });
  expect(printed()).toMatchObject({ freedBytes: 100, keptBytes: 0 });
  expect(['bundles', 'grid.json'].map((name) => existsSync(path.join(state, name)))).toEqual([false, true]);
});

it('does not list "no jobs while in use" for an agent that works while in use', () => {
  const sets = [{ ownerAny: 'forbid' }, { pool: 'office', cores: 2, ownerAny: 'forbid' }] as const;
  expect(limitLines(sets)[0]).toContain('no jobs while in use');
  expect(limitLines(sets, true)).toEqual(['limits of pool office: 2 cores']);
});
