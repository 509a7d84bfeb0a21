import { lstatSync, readdirSync, readlinkSync, statfsSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

import { ifPossible } from '#runtime/errors.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { timedWaitOf } from '../calls/timed-waits.ts';
import type { Activity, OpenFile } from '../process-tree.ts';

/** Inspects a sandbox from outside through its own /proc, which lists exactly its processes. `root` is /proc/PID/root of its supervisor. */

/** Reads of /proc are quick and synchronous. Other work of the event loop runs after this many. */
const READS_PER_YIELD = 64;
/** The kernel's memory for one file of a tmpfs. */
const INODE_BYTES = 1024;

export interface TreeProcess {
  /** Inside the sandbox. */
  readonly pid: number;
  readonly folder: string;
  /** The text of its `status` file. */
  readonly status: string;
}

function namesIn(folder: string): string[] {
  // The process may have ended.
  return ifPossible(() => readdirSync(folder)) ?? [];
}

/** The first word of a line of `status` or `smaps_rollup`; empty if there is no such line. */
function fieldOf(text: string, name: string): string {
  const at = text.indexOf(`\n${name}:`);
  return at < 0 ? '' : (/\S+/.exec(text.slice(at + name.length + 2, at + name.length + 40))?.[0] ?? '');
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

function bytesOf(text: string, ...names: string[]): number {
  return 1024 * sum(names.map((name) => Number(fieldOf(text, name))));
}

/** All processes but the supervisor. */
export async function listProcesses(root: string): Promise<TreeProcess[]> {
  const processes: TreeProcess[] = [];
  for (const pid of namesIn(`${root}/proc`).map(Number)) {
    if (!(pid > 1)) continue;
    const folder = `${root}/proc/${pid}`;
    const status = readKernelFile(`${folder}/status`);
    if (status !== '' && processes.push({ pid, folder, status }) % READS_PER_YIELD === 0) await yieldToLoop();
  }
  return processes;
}

/** The processes below a supervisor that has no namespace, with the machine's ids. */
export async function listDescendants(supervisor: number): Promise<TreeProcess[]> {
  const pids = new Set([supervisor]);
  const processes = [] as TreeProcess[];
  let visited = 0;
  for (const pid of pids) {
    const folder = `/proc/${pid}`;
    const status = readKernelFile(`${folder}/status`);
    // gVisor lists each thread of a child.
    if (fieldOf(status, 'Tgid') !== String(pid)) continue;
    if (pid !== supervisor) processes.push({ pid, folder, status });
    for (const thread of namesIn(`${folder}/task`)) {
      for (const child of readKernelFile(`${folder}/task/${thread}/children`).match(/\d+/g) ?? []) pids.add(Number(child));
      if ((visited += 1) % READS_PER_YIELD === 0) await yieldToLoop();
    }
  }
  return processes;
}

export function countTasks(processes: readonly TreeProcess[]): number {
  return sum(processes.map(({ status }) => Number(fieldOf(status, 'Threads'))));
}

/** The CPU time of the processes and of those that have ended, which their parents or the supervisor have inherited. */
export function cpuSecondsOf(root: string, processes: readonly TreeProcess[], supervisor = 1): number {
  return sum([`${root}/proc/${supervisor}`, ...processes.map(({ folder }) => folder)].map(ticksOf)) / 100;
}

export async function activityOf(root: string, processes: readonly TreeProcess[], supervisor = 1): Promise<Activity> {
  const cpuSeconds = cpuSecondsOf(root, processes, supervisor);
  const running = [];
  const waits = [];
  for (const { pid, folder, status } of processes) {
    // Nothing follows a `sleep` whose parent has ended.
    if (status.startsWith('Name:\tsleep\n') && fieldOf(status, 'PPid') === String(supervisor)) continue;
    // On an overlay, `tail -f` sleeps between its checks, although it waits for an event.
    const isPolling = status.startsWith('Name:\ttail\n');
    for (const thread of namesIn(`${folder}/task`).map((id) => `${folder}/task/${id}`)) {
      const state = fieldOf(readKernelFile(`${thread}/status`), 'State');
      // A thread that waits for the supervisor's answer is in the middle of its work.
      if (/[RDt]/.test(state) || readKernelFile(`${thread}/wchan`).includes('seccomp')) {
        running.push(pid);
        break;
      }
      if (state === 'Z') continue;
      const wait = await timedWaitOf(thread);
      if (waits.push(wait && { ...wait, pid, isSleep: wait.isSleep && !isPolling }) % READS_PER_YIELD === 0) await yieldToLoop();
    }
  }
  return { isRunning: running.length > 0, cpuSeconds, running, waits };
}

function ticksOf(folder: string): number {
  const stat = readKernelFile(`${folder}/stat`);
  // The fields utime, stime, cutime and cstime, in hundredths of a second. The name before them may contain spaces.
  return sum(stat.slice(stat.lastIndexOf(')')).split(' ').slice(12, 16).map(Number));
}

/** The memory that the files in /dev/shm take. */
export function sharedFileBytes(root: string): number {
  try {
    const { blocks, bfree, bsize, files, ffree } = statfsSync(`${root}/dev/shm`);
    return (blocks - bfree) * bsize + (files - ffree) * INODE_BYTES;
  } catch {
    return 0;
  }
}

/**
 * The memory of the processes and of the `files` in /dev/shm, without file pages, which the kernel can reclaim. The quick sum counts a page once for each
 * process that shares it. If that exceeds `limit`, the result is the exact sum instead, which costs twenty times as much to read.
 */
export async function measureMemory(all: readonly TreeProcess[], files: number, limit: number): Promise<number> {
  if (all.some(({ status }) => status.includes('\nVmRSS:') && !status.includes('\nRssAnon:'))) return files + (await anonymousBytes(all));
  const statusOf = new Map(all.map(({ pid, status }) => [String(pid), status]));
  const processes = all.filter(({ status }) => !isVforkChild(status, statusOf.get(fieldOf(status, 'PPid')) ?? ''));
  const total = (texts: readonly string[]): number => {
    const own = sum(texts.map((text) => bytesOf(text, 'RssAnon', 'VmSwap', 'Pss_Anon', 'SwapPss')));
    return own + Math.max(files, sum(texts.map((text) => bytesOf(text, 'RssShmem', 'Pss_Shmem'))));
  };
  const quick = total(processes.map(({ status }) => status));
  if (quick <= limit || processes.length === 1) return quick;
  const exact: string[] = [];
  for (const { folder } of processes) {
    // This read waits for the process's memory lock, so it stays off the event loop.
    const rollup = await readFile(`${folder}/smaps_rollup`, 'latin1').catch(() => '');
    exact.push(rollup.includes('Pss_Anon') ? rollup : readKernelFile(`${folder}/status`));
  }
  return total(exact);
}

/** The process with the most memory that the kernel cannot reclaim. */
export function largestOf(processes: readonly TreeProcess[]): { readonly pid: number; readonly name: string } | undefined {
  const sizeOf = ({ status }: TreeProcess): number => bytesOf(status, 'RssAnon', 'RssShmem', 'VmSwap') || bytesOf(status, 'VmRSS');
  const [largest] = processes.toSorted((a, b) => sizeOf(b) - sizeOf(a));
  return largest && { pid: largest.pid, name: fieldOf(`\n${largest.status}`, 'Name') };
}

/** gVisor tells a process's own memory from its files only in the list of its mappings. */
async function anonymousBytes(processes: readonly TreeProcess[]): Promise<number> {
  let kibibytes = 0;
  for (const { folder } of processes) {
    const mappings = await readFile(`${folder}/smaps`, 'latin1').catch(() => '');
    for (const [, size] of mappings.matchAll(/^Anonymous: +(\d+)/gm)) kibibytes += Number(size);
  }
  return kibibytes * 1024;
}

/** Until it executes a program, such a child uses the very memory of its waiting parent, and even the exact sum would count it twice. */
function isVforkChild(status: string, parent: string): boolean {
  return fieldOf(parent, 'State') === 'D' && ['VmSize', 'RssAnon'].every((name) => fieldOf(status, name) === fieldOf(parent, name));
}

/** The /proc folder of one process of each session. */
export function sessionFolders(processes: readonly TreeProcess[]): string[] {
  return [...new Map(processes.map(({ status, folder }) => [fieldOf(status, 'NSsid'), folder])).values()];
}

/**
 * The ids of the processes that have a handler for the signal, and so will not die of it. A child that has just been forked is left out: it
 * shows its parent's handler, but may have reset it or executed another program when the signal arrives.
 */
export function handlersOf(processes: readonly TreeProcess[], signal: NodeJS.Signals): number[] {
  const handlers = processes.filter((each) => handlesSignal(each, signal));
  const names = new Map(handlers.map(({ pid, status }) => [String(pid), status.split('\n', 1)[0]]));
  const isNewFork = ({ pid, status, folder }: TreeProcess): boolean =>
    names.get(fieldOf(status, 'PPid')) === names.get(String(pid)) && fieldOf(status, 'State') !== 'S' && ticksOf(folder) === 0;
  return handlers.flatMap((each) => (isNewFork(each) ? [] : each.pid));
}

function handlesSignal({ status, folder }: TreeProcess, signal: NodeJS.Signals): boolean {
  const caught = BigInt(`0x0${fieldOf(status, 'SigCgt')}`);
  const catches = (name: NodeJS.Signals): boolean => ((caught >> BigInt(constants.signals[name] - 1)) & 1n) === 1n;
  if (!catches(signal)) return false;
  // With an EXIT trap bash catches every fatal signal, only to run the trap and die.
  return !(catches('SIGVTALRM') && targetOf(`${folder}/exe`).endsWith('/bash'));
}

function targetOf(link: string): string {
  return ifPossible(() => readlinkSync(link)) ?? '';
}

/**
 * Null while a thread can run. Otherwise a text that changes whenever a thread has run, so two equal results prove that all threads were
 * stopped at the same moment.
 */
async function stoppedState(processes: readonly TreeProcess[]): Promise<string | null> {
  const threads: string[] = [];
  for (const { folder } of processes) {
    for (const thread of namesIn(`${folder}/task`)) {
      const status = readKernelFile(`${folder}/task/${thread}/status`);
      const state = fieldOf(status, 'State');
      // A parent in vfork waits for its stopped child, and stops only after that.
      const isInVfork = state === 'D' && /clone|fork/.test(readKernelFile(`${folder}/task/${thread}/wchan`));
      // The state of a stopped process that the supervisor traces is `t`.
      if (!/^[TtZX]?$/.test(state) && !isInVfork) return null;
      const switches = ['voluntary_ctxt_switches', 'nonvoluntary_ctxt_switches'].map((name) => fieldOf(status, name));
      if (threads.push([thread, ...switches].join(' ')) % READS_PER_YIELD === 0) await yieldToLoop();
    }
  }
  return threads.join();
}

export async function areStopped(list: () => Promise<readonly TreeProcess[]>): Promise<boolean> {
  const first = await stoppedState(await list());
  // An empty list means that the program has not been started yet.
  return first !== null && first !== '' && first === (await stoppedState(await list()));
}

/** The regular files below `folders` that the processes have open. */
export async function listOpenFiles(processes: readonly TreeProcess[], folders: readonly string[]): Promise<OpenFile[]> {
  const files: OpenFile[] = [];
  const counted = new Set<number>();
  let visited = 0;
  for (const { pid, folder } of processes) {
    for (const descriptor of namesIn(`${folder}/fd`)) {
      if ((visited += 1) % READS_PER_YIELD === 0) await yieldToLoop();
      const link = `${folder}/fd/${descriptor}`;
      const path = targetOf(link);
      if (!folders.some((each) => path.startsWith(`${each}/`))) continue;
      try {
        const { nlink, ino, blocks } = statSync(link);
        const isUncounted = nlink === 0 && !counted.has(ino);
        counted.add(ino);
        // The permissions of the link show the mode in which the file was opened.
        files.push({ pid, path, isWritable: (lstatSync(link).mode & 0o200) !== 0, deletedBytes: isUncounted ? blocks * 512 : 0 });
      } catch {
        // The file has just been closed.
      }
    }
  }
  return files;
}
