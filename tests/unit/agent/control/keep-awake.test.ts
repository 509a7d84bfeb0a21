import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { afterEach, describe, expect, it, vi } from 'vitest';

import { type Inhibit, inhibitorsOf } from '#agent/control/inhibitors.ts';
import { KeepAwake } from '#agent/control/keep-awake.ts';
import { limitedBy } from '#contract/agent/limited-vitals.ts';
import type { LimitSet } from '#contract/agent/machine-limits.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import type { Win32 } from '#runtime/os/windows/win32.ts';
import { systemTree } from '#tests/support/system-tree.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

afterEach(() => void vi.unstubAllEnvs().restoreAllMocks());

function scene() {
  const system = { now: 0, locks: 0, tries: 0, refuses: false, warnings: 0, names: ['idle'] };
  const inhibit: Inhibit = (lost) => {
    system.tries += 1;
    if (system.refuses) lost('Access denied');
    else system.locks += 1;
    return () => void (system.locks -= 1);
  };
  const awake = new KeepAwake({
    inhibitors: async () => Object.fromEntries(system.names.map((name) => [name, inhibit])),
    clock: { now: () => system.now, wall: () => system.now },
    log: { warn: () => void (system.warnings += 1) },
  });
  const locksAfter = async (ms: number, isWorking: boolean, vitals: Partial<Vitals> = {}): Promise<number> => {
    system.now += ms;
    await awake.update(isWorking, { ...UNKNOWN_VITALS, power: 'mains', ...vitals });
    return system.locks;
  };
  return { system, awake, locksAfter };
}

describe('a machine is kept awake', () => {
  it('only while it works on mains power', async () => {
    const { locksAfter } = scene();
    expect([await locksAfter(0, false), await locksAfter(500, true), await locksAfter(500, true)]).toEqual([0, 1, 1]);
    expect([await locksAfter(4_999, false), await locksAfter(1, false)]).toEqual([1, 0]);
    for (const vitals of [{ power: 'battery' }, { power: 'unknown' }, { paused: { until: null } }] as const)
      expect([await locksAfter(1, true), await locksAfter(1, true, vitals)]).toEqual([1, 0]);
  });

  it('without work during its hours if someone has asked for that, and nobody has forbidden it', async () => {
    const on = { stayAwake: 'on', pool: 'desks' } as const;
    const locks = (power: Vitals['power'], ...sets: LimitSet[]) =>
      scene().locksAfter(0, false, limitedBy({ ...UNKNOWN_VITALS, power }, sets, new Date(2026, 5, 1, 12).getTime()));
    expect([await locks('mains', on), await locks('mains', on, { hours: 'Mon' })]).toEqual([1, 1]);
    expect([
      await locks('battery', on),
      await locks('mains', on, { hours: 'Tue' }),
      await locks('mains', on, { stayAwake: 'off' }),
    ]).toEqual([0, 0, 0]);
  });

  it('again after a minute if the system refused, with one warning', async () => {
    const { system, locksAfter } = scene();
    system.refuses = true;
    for (const ms of [0, 55_000, 5_000]) await locksAfter(ms, true);
    system.refuses = false;
    expect([system.tries, system.warnings, await locksAfter(60_000, true)]).toEqual([2, 1, 1]);
  });

  it('with other locks as soon as its user returns, and is not said to be while one is refused', async () => {
    const { system, awake, locksAfter } = scene();
    expect([await locksAfter(0, true), awake.isHeld]).toEqual([1, true]);
    Object.assign(system, { names: ['idle', 'sleep'], refuses: true });
    expect([await locksAfter(5_000, true), awake.isHeld]).toEqual([1, false]);
    system.names = [];
    expect(await locksAfter(1, true, { owner: 'present' })).toBe(0);
  });

  it('not by an agent that stopped while it read the sessions', async () => {
    const { awake, locksAfter } = scene();
    const locks = locksAfter(0, true);
    awake.stop();
    expect(await locks).toBe(0);
  });
});

describe('the inhibitors', () => {
  async function machine(files: Record<string, string>): Promise<string> {
    const { root } = await systemTree({ 'run/systemd/sessions/1.ref': '', ...files });
    vi.stubEnv('PATH', `${root}:${process.env['PATH']}`);
    return root;
  }
  const desktop = (daemon: string, state = '') => ({
    'run/systemd/sessions/1': '',
    'proc/7/comm': `${daemon}\n`,
    loginctl: `#!/bin/sh\nprintf '%s\\n' Seat=seat0 Class=user Type=wayland Active=yes IdleHint=no ${state}\n`,
  });
  const [GNOME, KDE, LID] = ['gsd-power', 'org_kde_powerde', 'BlockInhibited=handle-lid-switch'];

  it.each([
    [KDE, 'own', LID, ['session 7']],
    [KDE, 'other', `${LID} IdleHint=yes`, []],
    [KDE, 'other', `${LID} LockedHint=yes`, ['idle']],
    [GNOME, 'own', 'IdleHint=yes', ['session 7']],
    [GNOME, 'other', '', []],
    // The package's agent blocks Sleep until the user unlocks the screen.
    [GNOME, 'other', 'LockedHint=yes', ['idle', 'sleep']],
    [GNOME, 'other', 'Class=greeter', ['idle', 'sleep']],
    [GNOME, 'other', `${LID} IdleHint=yes LidClosed=yes Docked=yes`, ['sleep']],
    [GNOME, 'other', 'IdleHint=yes LidClosed=yes Docked=no', []],
  ])('block neither the screen lock, nor the lid, nor a present user: %s of the %s user with %s', async (daemon, user, state, locks) => {
    const root = await machine(desktop(daemon, state));
    if (user === 'other') vi.spyOn(process, 'getuid').mockReturnValue(4321);
    expect(Object.keys(await inhibitorsOf('linux', root)(0))).toEqual(locks);
  });

  it.each([
    ['linux', 'systemd-inhibit', 4, '--what=idle --mode=block --who=CorpGrid --why=This machine is working for the grid cat\n', {}],
    ['linux', 'kde-inhibit', 2, '--power -- sh -c cat <&3\n', desktop(KDE)],
    ['darwin', 'caffeinate', 1, '-i cat\n', {}],
  ] as const)('on %s', async (platform, program, options, args, files) => {
    const root = await machine({
      ...files,
      [program]: `#!/bin/sh\necho "$@" > "$0.log"; shift ${options}; "$@"; echo ended >> "$0.log"\n`,
    });
    const log = () => readFile(path.join(root, `${program}.log`), 'utf8').catch(() => '');
    const lost: string[] = [];
    const release = Object.values(await inhibitorsOf(platform, root)(0))[0]?.((reason) => lost.push(reason));
    await waitUntil('it is held', async () => (await log()) !== '');
    expect(await log()).toBe(args);
    release?.();
    await waitUntil('it has ended', async () => (await log()).endsWith('ended\n'));
    expect(lost).toEqual([]);
  });

  it('on Windows', async () => {
    const calls: unknown[] = [];
    const win32 = { call: (...args: unknown[]) => calls.push(args) } as unknown as Win32;
    (await inhibitorsOf('win32', undefined, () => win32)(0))['system']?.(() => calls.push('lost'))();
    expect(calls).toEqual([
      ['SetThreadExecutionState', 0x80000001],
      ['SetThreadExecutionState', 0x80000000],
    ]);
  });

  it('report a refusal, also if the program continues; a machine without logind has none', async () => {
    const root = await machine({
      ...desktop(GNOME, 'LockedHint=yes'),
      'systemd-inhibit': '#!/bin/sh\necho "Failed to inhibit: Access denied" >&2; exit 1',
      'gnome-session-inhibit': '#!/bin/sh\necho "Failed to call Inhibit" >&2; cat',
    });
    const reasons = Object.values(await inhibitorsOf('linux', root)(0)).map((inhibit) => new Promise((resolve) => inhibit(resolve)));
    expect(await Promise.all(reasons)).toEqual(['Failed to inhibit: Access denied', 'Failed to call Inhibit']);
    expect(await inhibitorsOf('linux', await temporaryFolder('bare'))(0)).toEqual({});
  });
});
