import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterEach, describe, expect, it, vi } from 'vitest';

import { type Inhibit, inhibitorOf } from '#agent/control/inhibitors.ts';
import { KeepAwake } from '#agent/control/keep-awake.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import type { Win32 } from '#runtime/os/windows/win32.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

afterEach(() => vi.unstubAllEnvs());

function scene(platform: NodeJS.Platform = 'linux') {
  const system = { now: 0, locks: 0, tries: 0, refuses: false, warnings: 0 };
  const inhibit: Inhibit = (lost) => {
    system.tries += 1;
    if (system.refuses) lost('Access denied');
    else system.locks += 1;
    return () => void (system.locks -= 1);
  };
  const awake = new KeepAwake({ inhibit, platform, now: () => system.now, log: { warn: () => void (system.warnings += 1) } });
  const locksAfter = (ms: number, isWorking: boolean, vitals: Partial<Vitals> = {}): number => {
    system.now += ms;
    awake.update(isWorking, { ...UNKNOWN_VITALS, power: 'mains', ...vitals });
    return system.locks;
  };
  return { system, locksAfter };
}

describe('a machine is kept awake', () => {
  it('only while it works on mains power', () => {
    const { locksAfter } = scene();
    expect([locksAfter(0, false), locksAfter(500, true), locksAfter(500, true)]).toEqual([0, 1, 1]);
    expect([locksAfter(4_999, false), locksAfter(1, false)]).toEqual([1, 0]);
    for (const vitals of [{ power: 'battery' }, { power: 'unknown' }, { paused: { until: null } }, { owner: 'present' }] as const)
      expect([locksAfter(1, true), locksAfter(1, true, vitals)]).toEqual([1, 0]);
    expect(scene('win32').locksAfter(0, true, { owner: 'present' })).toBe(1);
  });

  it('again after a minute if the system refused, with one warning', () => {
    const { system, locksAfter } = scene();
    system.refuses = true;
    for (const ms of [0, 59_999, 1]) locksAfter(ms, true);
    system.refuses = false;
    expect([system.tries, system.warnings, locksAfter(60_000, true)]).toEqual([2, 1, 1]);
  });
});

describe('the inhibitor prevents only idle sleep, and so neither a closed lid nor the user’s command', () => {
  /** A machine with logind, whose only programs of that name record their arguments, and their end. */
  async function machineWith(program: string, script = 'echo "$@" > "$0.log"; cat; echo ended >> "$0.log"') {
    const root = await temporaryFolder('inhibitor');
    await mkdir(path.join(root, 'run/systemd/sessions'), { recursive: true });
    await writeFile(path.join(root, program), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    vi.stubEnv('PATH', `${root}:${process.env['PATH']}`);
    return { root, log: () => readFile(path.join(root, `${program}.log`), 'utf8').catch(() => '') };
  }

  it.each([
    ['linux', 'systemd-inhibit', '--what=idle --mode=block --who=CorpGrid --why=This machine is working for the grid cat\n'],
    ['darwin', 'caffeinate', '-i cat\n'],
  ] as const)('on %s', async (platform, program, args) => {
    const { root, log } = await machineWith(program);
    const lost: string[] = [];
    const release = inhibitorOf(platform, root)?.((reason) => lost.push(reason));
    await waitUntil('it is held', async () => (await log()) !== '');
    expect(await log()).toBe(args);
    release?.();
    await waitUntil('it has ended', async () => (await log()).endsWith('ended\n'));
    expect(lost).toEqual([]);
  });

  it('on Windows', () => {
    const calls: unknown[] = [];
    const win32 = { call: (...args: unknown[]) => calls.push(args) } as unknown as Win32;
    inhibitorOf('win32', undefined, () => win32)?.(() => calls.push('lost'))();
    expect(calls).toEqual([
      ['SetThreadExecutionState', 0x80000001],
      ['SetThreadExecutionState', 0x80000000],
    ]);
  });

  it('and reports a refusal; a machine without logind has none', async () => {
    const { root } = await machineWith('systemd-inhibit', 'echo "Failed to inhibit: Access denied" >&2; exit 1');
    expect(await new Promise((resolve) => inhibitorOf('linux', root)?.(resolve))).toBe('Failed to inhibit: Access denied');
    expect(inhibitorOf('linux', await temporaryFolder('bare'))).toBeUndefined();
  });
});
