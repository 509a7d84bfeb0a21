import { expect, it } from 'vitest';

import { watchOwner } from '#agent/telemetry/owner.ts';
import { openWindowsSensors, type WindowsSensors } from '#agent/telemetry/windows.ts';
import { loadWin32, nativeCopy, type Win32 } from '#runtime/os/windows/win32.ts';

/** The real calls run under Wine (tests/integration/platforms/wine.slow.test.ts). */
function sensorsOf({ session = 1, lastInput = 0, now = 0, mains = 1, required = 0, flags = 1 }): WindowsSensors {
  const functions: Record<string, (...args: never[]) => unknown> = {
    ProcessIdToSessionId: (_pid: number, result: number[]) => result.fill(session),
    WTSGetActiveConsoleSessionId: () => 1,
    GetLastInputInfo: (input: object) => Object.assign(input, { dwTime: lastInput }),
    CallNtPowerInformation: (_level: number, _input: null, _size: number, state: Buffer) => state.writeUInt32LE(required),
    WTSQuerySessionInformationW: (_server: null, _id: number, _kind: number, info: bigint[]) =>
      info.fill(nativeCopy(loadWin32(), Buffer.from(Int32Array.of(1, 0, session, 0, flags).buffer))),
    GetTickCount: () => now,
    GetSystemPowerStatus: (status: object) => Object.assign(status, { ACLineStatus: mains }),
  };
  return openWindowsSensors(() => ({
    ...loadWin32(),
    call: ((name: string, ...args: never[]) => functions[name]?.(...args)) as Win32['call'],
  }));
}

const ownerOf = (windows: WindowsSensors) => watchOwner({ clock: { now: () => 0, wall: () => 0 }, platform: 'win32', windows }).read();

it('the user of Windows is away after five minutes without input, also when the tick count has wrapped around', async () => {
  expect(await ownerOf(sensorsOf({ lastInput: 1000, now: 300_999 }))).toBe('present');
  expect(await ownerOf(sensorsOf({ lastInput: 1000, now: 301_000 }))).toBe('away');
  expect(sensorsOf({ lastInput: 2 ** 32 - 500, now: 500 }).idleMs()).toBe(1000);
});

it('the user of Windows is present during a call and over Remote Desktop, and away once the session is locked', async () => {
  const states = [{ now: 1e9, required: 2 }, { session: 2 }, { now: 1e9, required: 1 }, { flags: 0, required: 2 }];
  expect(await Promise.all(states.map((state) => ownerOf(sensorsOf(state))))).toEqual(['present', 'present', 'away', 'away']);
});

it('an agent outside the console session does not take the machine for idle', async () => {
  expect(await ownerOf(sensorsOf({ session: 0, now: 1e9 }))).toBe('unknown');
});

it('a Windows machine is on battery whenever it has no AC power', () => {
  expect([0, 1, 255].map((mains) => sensorsOf({ mains }).power())).toEqual(['battery', 'mains', 'unknown']);
});

it('without koffi both readings are unknown, with the reason', () => {
  const sensors = openWindowsSensors(() => {
    throw new Error('koffi does not load');
  });
  expect([sensors.idleMs(), sensors.power()]).toEqual([{ reason: 'koffi does not load' }, 'unknown']);
});
