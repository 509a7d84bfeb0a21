import type { Vitals } from '#contract/agent/vitals.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32, type Win32 } from '#runtime/os/windows/win32.ts';

import { AWAY_AFTER_MS } from './idleness.ts';
import { AGENT_MUTEX } from './process-tables.ts';

/** Input and power on Windows. They are read through koffi, because PowerShell's constrained mode forbids native calls. */
export interface WindowsSensors {
  /** Milliseconds since the last input at the machine, or why that is unknown. */
  idleMs(): number | { readonly reason: string };
  power(): Vitals['power'];
}

/** WTSSessionInfoEx, and the offset of SessionFlags in its WTSINFOEXW, which is 0 for a locked session. */
const SESSION_INFO = { kind: 25, flagsAt: 16 };

function isLocked(win32: Win32): boolean {
  const info = [null];
  if (!win32.call('WTSQuerySessionInformationW', null, WIN.WTS_CURRENT_SESSION, SESSION_INFO.kind, info, [0])) return false;
  const flags: unknown = win32.koffi.decode(info[0], SESSION_INFO.flagsAt, 'int');
  win32.call('WTSFreeMemory', info[0]);
  return flags === 0;
}

/** The idle milliseconds of this process's session; null if unknown. A video call keeps the display on, which counts as input. */
export function sessionIdleMs(win32: Win32): number | null {
  if (isLocked(win32)) return AWAY_AFTER_MS;
  const state = Buffer.alloc(4);
  win32.call('CallNtPowerInformation', WIN.SystemExecutionState, null, 0, state, state.length);
  if ((state.readUInt32LE() & WIN.ES_DISPLAY_REQUIRED) !== 0) return 0;
  const input = { cbSize: win32.koffi.sizeof('LASTINPUTINFO'), dwTime: 0 };
  if (win32.call('GetLastInputInfo', input) === 0) return null;
  // Both counters wrap around after 49 days.
  return (win32.call('GetTickCount') - input.dwTime) >>> 0;
}

/** Never throws. */
export function openWindowsSensors(load: () => Win32 = loadWin32): WindowsSensors {
  let win32: Win32;
  try {
    win32 = load();
    win32.call('CreateMutexW', null, 0, `${AGENT_MUTEX}${process.pid}`);
  } catch (error) {
    return { idleMs: () => ({ reason: (error as Error).message }), power: () => 'unknown' };
  }
  return {
    idleMs() {
      const session = [-1];
      win32.call('ProcessIdToSessionId', process.pid, session);
      const idleMs = sessionIdleMs(win32);
      // Input over Remote Desktop counts too.
      if (session[0] !== 0 && idleMs !== null && idleMs < AWAY_AFTER_MS) return idleMs;
      // GetLastInputInfo covers only the caller's session. A service, or a user who was switched away from, would never see any input.
      if (session[0] !== win32.call('WTSGetActiveConsoleSessionId'))
        return { reason: 'this process does not run in the session at the machine’s screen' };
      return idleMs ?? { reason: 'GetLastInputInfo failed' };
    },
    power() {
      const status = { ACLineStatus: 255 };
      if (win32.call('GetSystemPowerStatus', status) === 0) return 'unknown';
      return status.ACLineStatus === 0 ? 'battery' : status.ACLineStatus === 1 ? 'mains' : 'unknown';
    },
  };
}
