import { existsSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { Clock } from '#runtime/actor/host.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { AWAY_AFTER_MS } from './idleness.ts';
import { AGENT_MUTEX, MODEL_SERVER } from './process-tables.ts';
import { RunningProgram } from './running-program.ts';

/** An agent in WSL reaches Windows through PowerShell. This C# 5 makes the calls of windows.ts, and ends with its standard input. */
const SOURCE = `
using System; using System.Collections.Generic; using System.Diagnostics; using System.Runtime.InteropServices; using System.Threading;
public static class CorpGrid {
  [DllImport("user32")] static extern bool GetLastInputInfo([In, Out] int[] input);
  [DllImport("kernel32")] static extern uint SetThreadExecutionState(uint state);
  [DllImport("kernel32")] static extern int WTSGetActiveConsoleSessionId();
  [DllImport("powrprof")] static extern int CallNtPowerInformation(int level, IntPtr input, int inputSize, out int state, int size);
  [DllImport("iphlpapi")] static extern int GetNetworkConnectivityHint([In, Out] int[] hint);
  [DllImport("wtsapi32")] static extern bool WTSQuerySessionInformationW(IntPtr server, int id, int kind, out IntPtr info, out int size);
  [DllImport("wtsapi32")] static extern void WTSFreeMemory(IntPtr info);
  static int session = Process.GetCurrentProcess().SessionId;
  static Dictionary<int, double> times = new Dictionary<int, double>();
  static long IdleMs() {
    IntPtr info; int size, state; bool locked = false; int[] input = { 8, 0 };
    if (WTSQuerySessionInformationW(IntPtr.Zero, -1, 25, out info, out size)) { locked = Marshal.ReadInt32(info, 16) == 0; WTSFreeMemory(info); }
    if (locked) return uint.MaxValue;
    if (CallNtPowerInformation(16, IntPtr.Zero, 0, out state, 4) == 0 && (state & 2) != 0) return 0;
    return GetLastInputInfo(input) ? (uint)(Environment.TickCount - input[1]) : -1L;
  }
  static int LoadPercent() {
    var last = times; double cores = 0, before; Mutex agent;
    times = new Dictionary<int, double>();
    foreach (var p in Process.GetProcesses()) using (p) try {
      if (p.SessionId != session || p.BasePriority < 8 || System.Text.RegularExpressions.Regex.IsMatch(p.ProcessName, "(?i)${MODEL_SERVER.source}")) continue;
      if (Mutex.TryOpenExisting(@"${AGENT_MUTEX}" + p.Id, out agent)) { agent.Dispose(); continue; }
      double time = times[p.Id] = p.TotalProcessorTime.TotalSeconds;
      cores += last.TryGetValue(p.Id, out before) ? (time - before) / 10 : time / Math.Max(0.1, (DateTime.Now - p.StartTime).TotalSeconds);
    } catch (Exception) {}
    return (int)(100 * cores);
  }
  public static void Watch() {
    var end = Console.OpenStandardInput().ReadAsync(new byte[1], 0, 1); var hint = new int[3];
    for (int tick = 0, load = 0; !end.Wait(250); tick++) {
      if (tick % 40 == 0) try { load = IdleMs() < ${AWAY_AFTER_MS} ? 0 : LoadPercent(); GetNetworkConnectivityHint(hint); } catch (EntryPointNotFoundException) {}
      Console.WriteLine("{0} {1} {2} {3}", IdleMs(), session == WTSGetActiveConsoleSessionId() ? 1 : 0, load, hint[1]);
    }
  }
  public static void StayAwake() { if (SetThreadExecutionState(0x80000001) != 0) Console.OpenStandardInput().ReadByte(); }
}`;

const START_MS = 20_000;
const SILENT_MS = 5_000;

export function isWsl(root = '/'): boolean {
  return /microsoft/i.test(readKernelFile(path.join(root, 'proc/sys/kernel/osrelease')));
}

/** The command that runs one of the methods on Windows; undefined outside WSL, or if the drive of Windows is not mounted. */
export function windowsCommand(method: 'Watch' | 'StayAwake', root = '/'): { program: string; args: string[] } | undefined {
  if (!isWsl(root)) return undefined;
  // The PATH of a service lacks the folders of Windows.
  const folders = [path.join(root, 'mnt/c/Windows/System32/WindowsPowerShell/v1.0'), ...(process.env['PATH'] ?? '').split(':')];
  const program = folders.map((folder) => path.join('/', folder, 'powershell.exe')).find((file) => existsSync(file));
  const script = `Add-Type '${SOURCE.replaceAll(/\s+/g, ' ')}'; [CorpGrid]::${method}()`;
  const args = ['-NoProfile', '-NonInteractive', '-InputFormat', 'None', '-Command', script];
  return program === undefined ? undefined : { program, args };
}

export interface WindowsHost {
  /** Resolves with the first reading, or when that is overdue. */
  readonly started: Promise<unknown>;
  /** Undefined while PowerShell does not report. */
  read(): { readonly idleMs: number; readonly isAtScreen: boolean; readonly cores: number; readonly isMetered: boolean } | undefined;
  stop(): void;
}

export function watchWindowsHost(clock: Clock, root?: string): WindowsHost | undefined {
  const command = windowsCommand('Watch', root);
  if (command === undefined) return undefined;
  const first = new AbortController();
  let last = { at: -Infinity, line: '' };
  function onLine(line: string): void {
    if (/^-?\d+(?: -?\d+){3}$/.test(line)) last = { at: clock.now(), line };
    if (!first.signal.aborted) first.abort();
  }
  const program = new RunningProgram({ clock, ...command, onLine });
  return {
    started: sleep(START_MS, undefined, { signal: first.signal }).catch(() => undefined),
    read() {
      program.keepRunning();
      const [idleMs = -1, atScreen, percent = 0, cost = 0] = last.line.split(' ').map(Number);
      if (clock.now() - last.at >= SILENT_MS) return undefined;
      // The cost hints 2 (fixed) and 3 (variable) mean a metered network.
      return { idleMs, isAtScreen: atScreen === 1, cores: percent / 100, isMetered: cost >= 2 };
    },
    stop: () => program.stop(),
  };
}
