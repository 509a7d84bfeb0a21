import { mkdir, rm, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { Owner } from '#agent/telemetry/idleness.ts';
import { macIdleMs } from '#agent/telemetry/mac-user.ts';
import { watchOwner } from '#agent/telemetry/owner.ts';
import { systemTree } from '#tests/support/system-tree.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const PRESENT = ['Seat=seat0', 'Class=user', 'Active=yes', 'IdleHint=no', 'LockedHint=no'];

const session = (...changes: string[]): string => [...PRESENT, ...changes].join('\n');
const NOW_MS = 1_000_000;
const CLOCK = { now: () => 0, wall: () => NOW_MS };

async function ownerOfSessions(text: string, terminalIdleSeconds = 300): Promise<Owner> {
  const { root } = await systemTree({ 'run/systemd/sessions/1': '', 'dev/pts/0': '', 'dev/pts/ptmx': '' });
  await utimes(path.join(root, 'dev/pts/0'), NOW_MS / 1_000 - terminalIdleSeconds, 0);
  return watchOwner({ clock: CLOCK, platform: 'linux', root, ask: async () => `${text}\n` }).read();
}

describe('the user of a Linux machine', () => {
  it('is present while one of its sessions is neither locked nor idle', async () => {
    expect(await ownerOfSessions(session())).toBe('present');
    expect(await ownerOfSessions(`${session('LockedHint=yes')}\n\n${session()}`)).toBe('present');
  });

  it.each(['LockedHint=yes', 'IdleHint=yes', 'Active=no', 'Class=greeter', 'Seat=', 'State=closing'])('is away with %s', async (change) => {
    expect(await ownerOfSessions(session(change))).toBe('away');
  });

  it('is present in a remote desktop', async () => {
    for (const type of ['x11', 'wayland'])
      expect(await ownerOfSessions(session('Seat=', `Type=${type}`, 'IdleSinceHint=1'))).toBe('present');
  });

  it('is present for five minutes after input in a terminal, also over SSH', async () => {
    const known = (idleMs: number) =>
      ownerOfSessions(session('Seat=', 'Type=tty', 'TTY=pts/3', `IdleSinceHint=${(NOW_MS - idleMs) * 1_000}`));
    expect([await known(299_999), await known(300_000)]).toEqual(['present', 'away']);
    const unknown = (seconds: number, uid = process.getuid?.()) =>
      ownerOfSessions(session('Seat=', 'Type=tty', 'TTY=', 'IdleSinceHint=0', `User=${uid}`), seconds);
    expect([await unknown(299), await unknown(300), await unknown(0, 4321)]).toEqual(['present', 'away', 'away']);
  });

  it('is read from the sessions of logind', async () => {
    const root = await temporaryFolder('owner');
    let now = 0;
    const asked: (readonly string[])[] = [];
    let answer = session();
    const watch = watchOwner({
      clock: { now: () => now, wall: () => now },
      platform: 'linux',
      root,
      ask: async (program, args) => {
        asked.push([program, ...args]);
        if (answer === '') throw new Error('logind is not there');
        return answer;
      },
    });
    const later = (): Promise<Owner> => {
      now += 5_000;
      return watch.read();
    };
    // No logind, as in a container or on a small server.
    expect(await watch.read()).toBe('unwatched');
    await mkdir(path.join(root, 'run/systemd/sessions'), { recursive: true });
    expect(await watch.read()).toBe('unwatched');
    expect(await later()).toBe('away');
    expect(asked).toEqual([]);

    for (const name of ['7', 'c2', '7.ref']) await writeFile(path.join(root, 'run/systemd/sessions', name), '');
    expect(await later()).toBe('present');
    expect(asked[0]?.slice(0, 4)).toEqual(['loginctl', 'show-session', '7', 'c2']);
    answer = '';
    expect(await later()).toBe('unknown');
    expect(asked).toHaveLength(2);
  });

  it('does not become unknown when a remote session ends during the reading', async () => {
    const root = await temporaryFolder('owner');
    const folder = path.join(root, 'run/systemd/sessions');
    await mkdir(folder, { recursive: true });
    for (const name of ['7', '8']) await writeFile(path.join(folder, name), '');
    const ask = async (_program: string, args: readonly string[]): Promise<string> => {
      if (!args.includes('8')) return session('LockedHint=yes');
      await rm(path.join(folder, '8'));
      throw new Error("Failed to get session path: No session '8' known");
    };
    expect(await watchOwner({ clock: { now: () => 0, wall: () => 0 }, platform: 'linux', root, ask }).read()).toBe('away');
  });

  it('is noticed by the first reading after returning, and is checked rarely while present', async () => {
    const root = await temporaryFolder('owner');
    await mkdir(path.join(root, 'run/systemd/sessions'), { recursive: true });
    await writeFile(path.join(root, 'run/systemd/sessions/7'), '');
    let now = 0;
    let answer = session('LockedHint=yes');
    let asked = 0;
    const ask = async (): Promise<string> => {
      asked += 1;
      return answer;
    };
    const watch = watchOwner({ clock: { now: () => now, wall: () => now }, platform: 'linux', root, ask });
    expect(await watch.read()).toBe('away');
    answer = session();
    now += 1;
    expect(await watch.read()).toBe('present');
    answer = session('LockedHint=yes');
    now += 4_999;
    expect([await watch.read(), asked]).toEqual(['present', 2]);
    now += 1;
    expect([await watch.read(), asked]).toEqual(['away', 3]);
    answer = session();
    for (const end = now + 60_000; now < end; now += 1_000) await watch.read();
    expect(asked).toBe(3 + 6 + 3);
  });
});

describe('the user on other systems', () => {
  it('is present for five minutes after the last input of a Mac', async () => {
    expect(macIdleMs('    | |   "HIDIdleTime" = 2500000000\n')).toBe(2_500);
    let idleNs = 299e9;
    let now = 0;
    const watch = watchOwner({
      clock: { now: () => now, wall: () => now },
      platform: 'darwin',
      ask: async () => `"HIDIdleTime" = ${idleNs}`,
    });
    expect(await watch.read()).toBe('present');
    idleNs = 301e9;
    now = 5_000;
    expect(await watch.read()).toBe('away');
  });

  it('is present at a Mac during a call or over SSH, and away once its screen is locked', async () => {
    const { root } = await systemTree({ 'dev/ttys001': '' });
    const read = (...lines: string[]) => watchOwner({ clock: CLOCK, platform: 'darwin', root, ask: async () => lines.join('\n') }).read();
    const [idle, call, locked] = ['"HIDIdleTime" = 900000000000', '   PreventUserIdleDisplaySleep    1', '"IOConsoleLocked" = Yes'];
    expect(await read(idle, call)).toBe('present');
    expect(await read(idle, '   PreventUserIdleDisplaySleep    0', '   PreventUserIdleSystemSleep     1')).toBe('away');
    expect(await read('"HIDIdleTime" = 1', call, locked, 'ann      ttys001  Jun  1 09:00')).toBe('away');
    expect(await read(locked, 'ann      ttys001  Jun  1 09:00 (192.0.2.1)')).toBe('present');
  });

  it('is unknown when a Mac does not report it, and is not watched on other systems', async () => {
    const clock = { now: () => 0, wall: () => 0 };
    expect(await watchOwner({ clock, platform: 'darwin', ask: async () => 'nothing' }).read()).toBe('unknown');
    expect(await watchOwner({ clock, platform: 'freebsd' }).read()).toBe('unwatched');
  });
});

it.each(['win32', 'darwin'] as const)(
  'a woken desk is not in use until there is input, although %s resets its idle time',
  async (platform) => {
    let [now, inputAt] = [900_000, 0];
    const windows = { idleMs: () => now - inputAt, power: () => 'mains' as const };
    const ask = async (): Promise<string> => `"HIDIdleTime" = ${windows.idleMs() * 1e6}`;
    const watch = watchOwner({ clock: { now: () => now, wall: () => now }, platform, root: await temporaryFolder('owner'), ask, windows });
    const readings = [await watch.read()];
    for (const [ms, isReset] of [
      [3_600_000, true],
      [2_000, false],
      [750, true],
    ] as const) {
      now += ms;
      if (isReset) inputAt = now;
      readings.push(await watch.read());
    }
    expect(readings).toEqual(['away', 'away', 'away', 'present']);
  },
);
