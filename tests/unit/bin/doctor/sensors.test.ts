import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { watchOwner } from '#agent/telemetry/owner.ts';
import { checkIdleDetection, checkPower, type Sensors } from '#bin/doctor/sensors.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function linux(desktop: string, kernel = '6.12.1'): Promise<Sensors> {
  const root = await temporaryFolder('sensors');
  for (const [name, text] of Object.entries({ 'run/systemd/sessions/2': '', 'proc/sys/kernel/osrelease': kernel })) {
    mkdirSync(path.dirname(path.join(root, name)), { recursive: true });
    writeFileSync(path.join(root, name), text);
  }
  return {
    platform: 'linux',
    root,
    ask: async () => `Seat=seat0\nClass=user\nActive=yes\nIdleHint=no\nLockedHint=no\nDesktop=${desktop}\n`,
  };
}

it('doctor warns that KDE reports no idleness', async () => {
  expect(await checkIdleDetection(await linux('GNOME'))).toEqual({ state: 'ok', detail: 'the user is present, according to logind' });
  expect(await checkIdleDetection(await linux('KDE'))).toMatchObject({ state: 'warn', fix: expect.stringContaining('screen locking') });
});

it('an agent in WSL without PowerShell does not claim to watch the user of Windows', async () => {
  const wsl = await linux('', '6.6.87.2-microsoft-standard-WSL2');
  expect(await watchOwner({ ...wsl, clock: { now: () => 0, wall: () => 0 } }).read()).toBe('unwatched');
  expect(await checkIdleDetection(wsl)).toMatchObject({ state: 'warn', detail: expect.stringContaining('WSL') });
});

it('doctor gives the reason for an unknown reading', async () => {
  const sensors: Sensors = { platform: 'win32', windows: { idleMs: () => ({ reason: 'another session' }), power: () => 'unknown' } };
  expect(await checkIdleDetection(sensors)).toMatchObject({ state: 'warn', detail: expect.stringContaining('another session') });
  expect(await checkPower(sensors)).toMatchObject({ state: 'warn' });
});
