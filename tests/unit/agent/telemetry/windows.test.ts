import { chmod, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished, vi } from 'vitest';

import { watchOwner } from '#agent/telemetry/owner.ts';
import { readVitals } from '#agent/telemetry/vitals.ts';
import { parseWindowsLine, watchWindows } from '#agent/telemetry/windows.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a Windows machine is on battery whenever it has no AC power, also if the battery is low', () => {
  expect(parseWindowsLine('2500 0\r')).toEqual({ idleMs: 2_500, power: 'battery' });
  expect(parseWindowsLine('0 1')).toEqual({ idleMs: 0, power: 'mains' });
  expect(parseWindowsLine('-1 255')).toEqual({ idleMs: -1, power: 'unknown' });
  expect(parseWindowsLine('Access denied')).toEqual({ idleMs: -1, power: 'unknown' });
});

it('one PowerShell process provides all readings of a Windows machine', async () => {
  const folder = await temporaryFolder('windows');
  const program = path.join(folder, 'powershell');
  await writeFile(program, `#!/bin/sh\necho started >> ${folder}/starts\necho '400000 0'\nexec sleep 60\n`);
  await chmod(program, 0o755);
  vi.stubEnv('PATH', `${folder}:/usr/bin:/bin`);
  onTestFinished(() => void vi.unstubAllEnvs());
  let now = 0;
  const clock = { now: () => now, wall: () => now };
  const windows = watchWindows(clock);
  onTestFinished(() => windows.stop());
  const owner = watchOwner({ clock, platform: 'win32', windows });
  const read = async () => ({ owner: await owner.read(), ...(await readVitals({ folder, platform: 'win32', windows })) });
  expect(await read()).toMatchObject({ power: 'unknown', owner: 'unknown' });
  await expect.poll(read).toMatchObject({ power: 'battery', owner: 'away' });
  for (; now < 10_000; now += 1_000) await read();
  expect(await readFile(path.join(folder, 'starts'), 'utf8')).toBe('started\n');
  // It has fallen silent.
  now += 1;
  expect(await read()).toMatchObject({ power: 'unknown', owner: 'unknown' });
});
