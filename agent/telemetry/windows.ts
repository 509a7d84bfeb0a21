import type { Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';

import { RunningProgram } from './running-program.ts';

/** One reading on Windows. */
export interface WindowsReading {
  /** Since the last input of this session; -1: unknown. */
  readonly idleMs: number;
  readonly power: Vitals['power'];
}

export interface WindowsWatch {
  read(): WindowsReading;
  stop(): void;
}

const UNKNOWN: WindowsReading = { idleMs: -1, power: 'unknown' };
/** An older reading counts as unknown. */
const STALE_MS = 10_000;

/** Prints the idle time in milliseconds and the AC power state five times a second, until its output is closed. */
const SCRIPT = `$ErrorActionPreference = 'Stop'
Add-Type @'
using System; using System.Runtime.InteropServices;
public static class Machine {
  [StructLayout(LayoutKind.Sequential)] public struct Input { public uint Size; public uint Time; }
  [StructLayout(LayoutKind.Sequential)] public struct Power { public byte Mains; public byte Battery; public byte Percent; public byte Saver; public int Left; public int Full; }
  [DllImport("user32.dll")] public static extern bool GetLastInputInfo(ref Input input);
  [DllImport("kernel32.dll")] public static extern bool GetSystemPowerStatus(ref Power power);
  public static string Read() {
    var input = new Input(); input.Size = (uint)Marshal.SizeOf(input);
    var power = new Power();
    long idle = GetLastInputInfo(ref input) ? unchecked((uint)Environment.TickCount - input.Time) : -1L;
    int mains = GetSystemPowerStatus(ref power) ? (int)power.Mains : 255;
    return idle + " " + mains;
  }
}
'@
while ($true) { [Console]::Out.WriteLine([Machine]::Read()); [Console]::Out.Flush(); Start-Sleep -Milliseconds 200 }`;

/** One program provides all readings while the agent runs, because starting PowerShell costs about a second of CPU time. */
export function watchWindows(clock: Clock): WindowsWatch {
  let heard: { readonly reading: WindowsReading; readonly at: number } | null = null;
  const program = new RunningProgram({
    clock,
    program: 'powershell',
    args: ['-NoProfile', '-NonInteractive', '-Command', SCRIPT],
    onLine: (line) => void (heard = { reading: parseWindowsLine(line), at: clock.now() }),
  });
  return {
    read() {
      program.keepRunning();
      return heard === null || clock.now() - heard.at > STALE_MS ? UNKNOWN : heard.reading;
    },
    stop: () => program.stop(),
  };
}

/** Parses `2500 1`. The AC state is 0 (offline), 1 (online) or 255 (unknown). */
export function parseWindowsLine(line: string): WindowsReading {
  const [, idle, mains] = /^(-?\d+) (\d+)$/.exec(line.trim()) ?? [];
  if (idle === undefined) return UNKNOWN;
  return { idleMs: Number(idle), power: mains === '0' ? 'battery' : mains === '1' ? 'mains' : 'unknown' };
}
