import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { readKernelFile, statFields } from '#runtime/os/processes.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { listProcesses } from '#runtime/os/windows/logons.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';

import type { Ask } from './run.ts';

export interface ProcessLoad {
  readonly parent: number;
  readonly cores: number;
  /** The process belongs to the system, or has the low priority of the grid's work. */
  isBackground(): boolean;
  /** The process works for the grid, and so do its descendants. */
  isGrid(): boolean;
}

/** The machine's processes by their ids, with their load in the `elapsedMs` since the last call. */
export type ProcessTable = (elapsedMs: number) => Promise<ReadonlyMap<number, ProcessLoad>>;

/** The arguments of an agent or a coordinator, with NUL between them. */
const CORPGRID = /(?:^|[/\0])(?:corpgrid(?:\.[jt]s)?|machine\.[jt]s|start\.mjs)\0(?:agent|up)(?:\0|$)/;
/** The servers of upstream models compute for an agent without being its children. */
export const MODEL_SERVER = /^(?:ollama|llama-server|vllm)/i;
/** Followed by a process id, this names the mutex that marks an agent on Windows, whose list of processes has no arguments. */
export const AGENT_MUTEX = String.raw`Local\corpgrid-agent-`;
/** The numbers of the fields in proc_pid_stat(5). */
const STAT = { parent: 4, flags: 9, utime: 14, stime: 15, cutime: 16, cstime: 17, nice: 19 };
const LOW_NICE = 10;
const TICK_MS = 10;
const PF_KTHREAD = 0x20_0000;

export function linuxPids(root: string): number[] {
  const folder = path.join(root, 'proc');
  return existsSync(folder) ? readdirSync(folder).map(Number).filter(Number.isInteger) : [];
}

export function linuxTable(root: string): ProcessTable {
  const read = (pid: number, file: string): string => readKernelFile(`${root}/proc/${pid}/${file}`);
  let last = new Map<number, { readonly parent: number; readonly ticks: number }>();
  return async (elapsedMs) => {
    const table = new Map<number, ProcessLoad & { cores: number; ticks: number }>();
    for (const pid of linuxPids(root)) {
      const stat = read(pid, 'stat');
      if (stat === '') continue;
      const name = stat.slice(stat.indexOf('(') + 1, stat.lastIndexOf(')'));
      const fields = statFields(stat);
      /** `fields` starts with field 3, after the name. */
      const field = (number: number): number => Number(fields[number - 3]);
      // A build's short processes appear only in the times of their parents. An init process also reaps the remains of sandboxes.
      const ticks =
        field(STAT.utime) +
        field(STAT.stime) +
        (pid === 1 || /^(?:systemd$|init|Relay)/.test(name) ? 0 : field(STAT.cutime) + field(STAT.cstime));
      const isSystem = (): boolean => /\/(?:system|machine|kubepods|corpgrid)\.slice\//.test(read(pid, 'cgroup'));
      table.set(pid, {
        parent: field(STAT.parent),
        ticks,
        cores: ((ticks - (last.get(pid)?.ticks ?? 0)) * TICK_MS) / elapsedMs,
        isBackground: () => field(STAT.nice) >= LOW_NICE || (field(STAT.flags) & PF_KTHREAD) !== 0 || isSystem(),
        isGrid: () => MODEL_SERVER.test(name) || CORPGRID.test(read(pid, 'cmdline')),
      });
    }
    // The parent of an ended process has received all its time, including what was counted before.
    for (const [pid, { parent, ticks }] of last) {
      const parentLoad = table.has(pid) ? undefined : table.get(parent);
      if (parentLoad !== undefined) parentLoad.cores -= (ticks * TICK_MS) / elapsedMs;
    }
    last = table;
    return table;
  };
}

export function macTable(ask: Ask): ProcessTable {
  return async () => {
    const rows = (await ask('ps', ['-axww', '-o', 'pid=,ppid=,uid=,nice=,pcpu=,args='])).trim().split('\n');
    const entries = rows.map((row): [number, ProcessLoad] => {
      const [pid, parent, uid, nice, percent = '', ...args] = row.trim().split(/ +/);
      const [program = ''] = args;
      // Indexing and photo analysis run under the user's id while a Mac is idle.
      const isBackground = (): boolean =>
        Number(uid) < 500 || Number(nice) >= LOW_NICE || /^\/(?:System\/Library|usr\/libexec)\//.test(program);
      const isGrid = (): boolean => MODEL_SERVER.test(path.basename(program)) || CORPGRID.test(args.join('\0'));
      return [Number(pid), { parent: Number(parent), cores: Number.parseInt(percent, 10) / 100, isBackground, isGrid }];
    });
    return new Map(entries);
  };
}

export function windowsTable(wall: () => number): ProcessTable {
  let last = new Map<number, number>();
  function isAgent(pid: number): boolean {
    const mutex = loadWin32().open('OpenMutexW', WIN.SYNCHRONIZE, 0, `${AGENT_MUTEX}${pid}`);
    return mutex !== null && loadWin32().call('CloseHandle', mutex) !== 0;
  }
  return async (elapsedMs) => {
    const all = listProcesses();
    const entries = all.map(({ pid, parent, name, session, priority, cpuMs, startedAt }): [number, ProcessLoad] => {
      // Windows forgets the time of ended processes, so the rate of a young process stands for the processes that a build ran before it.
      const ageMs = Math.max(100, wall() - startedAt);
      const cores = ageMs < elapsedMs ? cpuMs / ageMs : (cpuMs - (last.get(pid) ?? cpuMs)) / elapsedMs;
      const isGrid = (): boolean => MODEL_SERVER.test(name) || isAgent(pid);
      // Session 0 has the services, and 8 is the normal priority.
      return [pid, { parent, cores, isBackground: () => session === 0 || priority < 8, isGrid }];
    });
    last = new Map(all.map(({ pid, cpuMs }) => [pid, cpuMs]));
    return new Map(entries);
  };
}
