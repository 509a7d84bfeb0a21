import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants, openSync, readdirSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import path from 'node:path';

import { GROUP_KILL } from '#agent/telemetry/group-kill.ts';
import { messageOf } from '#runtime/errors.ts';
import { lowerPriority, lowerSession } from '#runtime/os/priority.ts';
import { preferForOomKill } from '#runtime/os/process-memory.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { pipeOf } from '../bubblewrap/launch.ts';
import { sharedMachineRules } from '../bubblewrap/seccomp.ts';
import { checkFields, encodeMessage, listOf, readReports } from '../bubblewrap/supervisor-link.ts';
import * as proc from '../bubblewrap/tree-processes.ts';
import { endOf, RESOURCE_LIMITS } from '../bubblewrap/tree.ts';
import { ownFilter } from '../calls/command-filters.ts';
import type { FilteredArch } from '../calls/filter-program.ts';
import { listenerProblem, supervisorText } from '../calls/supervisor-text.ts';
import { type CommandEnd, graceOf, type TreeCommand, type TreeOptions } from '../process-tree.ts';
import { killAll, signalAll } from '../seatbelt/members.ts';
import { type Grants, relayOutput, type RunningCommand, type TreeFolders, workerPipes } from '../single-use-tree.ts';
import { rulesetOf, SINCE } from './landlock.ts';

/** Runs a command below supervisor.pl, and measures its processes. */

const SUPERVISOR = supervisorText('own/supervisor.pl');
/** The supervisor makes the pipes, because those of Node are sockets, which a program cannot open as /dev/stdout. */
const OUTPUTS = [
  ['stdout', 20],
  ['stderr', 21],
] as const;
/** RLIMIT_NPROC counts all threads of the user, who may start this many more meanwhile. */
const SPARE_TASKS = 4096;
/** The path of a unix socket has at most 107 bytes, and Python's multiprocessing needs 32 of them. */
const MAX_TMP_BYTES = 70;

export interface OwnTools {
  /** The command that starts Perl. */
  readonly perl: readonly string[];
  readonly arch: FilteredArch;
  /** The version of Landlock's ABI; 0 without Landlock. */
  readonly abi: number;
}

/** The temporary folder, or a short link to it, which the supervisor makes. */
export function tmpOf({ root, tmp }: TreeFolders): string {
  return Buffer.byteLength(tmp) <= MAX_TMP_BYTES ? tmp : `/tmp/corpgrid-${path.basename(root)}`;
}

const PID_MAX_LIMIT = 2 ** 22;

/**
 * A command's processes inherit this as their limit of file locks, which Linux does not use. It names their PID namespace and supervisor.
 */
function processTagOf(supervisor: number): number {
  return (2 ** 28 + (statSync('/proc/self/ns/pid').ino % 2 ** 28)) * PID_MAX_LIMIT + supervisor;
}

/** Kills this user's commands whose supervisor was killed, also together with an earlier agent. */
export function killOrphans(): Promise<void> {
  const baseTag = processTagOf(0);
  const user = `\nUid:\t${process.getuid?.()}\t`;
  const liveStatus = (pid: number): string => readKernelFile(`/proc/${pid}/status`).replace(/^.*\(zombie\).*$/s, '');
  function isOrphan(pid: number): boolean {
    const supervisor = Number(/^Max file locks +\d+ +(\d+) /m.exec(readKernelFile(`/proc/${pid}/limits`))?.[1]) - baseTag;
    return (
      supervisor > 0 &&
      supervisor < PID_MAX_LIMIT &&
      liveStatus(pid).includes(user) &&
      !liveStatus(supervisor).startsWith('Name:\tcorpgrid-superv')
    );
  }
  return killAll(() => readdirSync('/proc').map(Number).filter(isOrphan));
}

export async function startCommand(
  { perl: [perl = '', ...args], arch, abi }: OwnTools,
  options: TreeOptions,
  folders: TreeFolders,
  command: TreeCommand,
  { reads, writes, port }: Grants,
): Promise<RunningCommand> {
  const { tasks, memoryBytes: maxBytes, hasChannel = false } = options;
  const listens = (await listenerProblem([perl, ...args], arch)) === undefined;
  const { stdinPath, stdoutPath = '' } = command;
  const ruleset = rulesetOf(abi, [...reads, stdinPath], [...writes, stdoutPath], port, options);
  const stdio = Array.from({ length: hasChannel ? 5 : 3 }, () => 'pipe' as const);
  const child = spawn(perl, [...args, '-e', SUPERVISOR, arch], { env: {}, stdio, detached: true });
  if (child.pid === undefined) await once(child, 'spawn');
  const supervisor = Number(child.pid);
  const gone = endOf(child);
  // Under a group kill, only the command gets a low priority (calls/listener.pl).
  if (GROUP_KILL === null) lowerPriority(supervisor);
  preferForOomKill(supervisor);
  let state: 'starting' | 'running' | 'ended' = 'starting';
  let isKilled = false;
  let drained: (() => void) | undefined;
  const input = pipeOf(child, 0).on('error', () => undefined);
  const tell = (message: string): void => void (state === 'running' && input.write(encodeMessage([message])));
  const processes = async (): Promise<proc.TreeProcess[]> => (state === 'running' ? proc.listDescendants(supervisor) : []);

  function start(): Promise<void>[] {
    const relayed = OUTPUTS.map(([name, descriptor]) => {
      const fd = openSync(`/proc/${supervisor}/fd/${descriptor}`, constants.O_RDONLY | constants.O_NONBLOCK);
      return relayOutput(command, name, new Socket({ fd, writable: false }));
    });
    const facts = {
      supervisor,
      hasTcp: port !== undefined,
      hasGpus: options.gpus !== undefined,
      isRoot: process.getuid?.() === 0,
      mayTruncate: abi === 0 || abi >= SINCE.truncation,
    };
    const view = { work: folders.work };
    const { filter, listening } = ownFilter(arch, sharedMachineRules(facts), options, listens ? view : null);
    // The number after the slash in /proc/loadavg counts the machine's threads.
    const nproc = Number(/\/(\d+)/.exec(readKernelFile('/proc/loadavg'))?.[1] ?? 0) + tasks + SPARE_TASKS;
    const limits = { ...RESOURCE_LIMITS, nproc, fsize: command.maxFileBytes, locks: processTagOf(supervisor) };
    // What is beside the working directory and the home folder stands for what is beside the user's project.
    const checks = checkFields(command.checks && { ...command.checks, home: folders.root });
    const lists = [command.argv, Object.entries(command.env).flat(), Object.entries(limits).flat(), ruleset, listening, checks].flatMap(
      listOf,
    );
    const umask = options.user?.umask ?? 0o022;
    input.write(
      encodeMessage(['run', folders.work, folders.tmp, tmpOf(folders), stdinPath, stdoutPath, stdio.length - 1, filter, umask, ...lists]),
    );
    return relayed;
  }

  async function run(): Promise<CommandEnd> {
    let relayed: Promise<void>[] = [];
    let end: CommandEnd | undefined;
    try {
      for await (const report of readReports(pipeOf(child, 1))) {
        if (report.type === 'ready') relayed = start();
        if (report.type === 'exit') end = { ...report.exit, exceeded: report.tasks > tasks ? 'tasks' : null };
        if (report.type === 'observed') command.observed?.(report);
        if (report.type === 'outlived') void graceOf(command, report.code).then(() => tell('kill'));
        if (report.type === 'drained') drained?.();
        if (report.type !== 'started') continue;
        state = 'running';
        if (isKilled) tell('kill');
        command.started();
      }
    } catch (error) {
      end = { kind: 'lost', reason: messageOf(error), exceeded: null };
    }
    state = 'ended';
    drained?.();
    input.destroy();
    const reason = await gone;
    if (end === undefined) await killOrphans();
    await Promise.all(relayed);
    return end ?? { kind: 'lost', reason, exceeded: null };
  }

  let hasLowestPriority = false;
  return {
    ended: run(),
    setLowestPriority: (isLowest) => void (hasLowestPriority = isLowest),
    pipes: hasChannel ? workerPipes(child, 3) : undefined,
    async drainRecord() {
      tell('drain');
      if (state === 'running') await new Promise<void>((resolve) => (drained = resolve));
    },
    peek: () => tell('peek'),
    async sample(withCpu = false) {
      const all = await processes();
      for (const session of proc.sessionFolders(all)) lowerSession(session, hasLowestPriority);
      if (proc.countTasks(all) > tasks) return { memoryBytes: 0, exceeded: 'tasks' };
      const memoryBytes = await proc.measureMemory(all, 0, maxBytes);
      return {
        memoryBytes,
        exceeded: memoryBytes > maxBytes ? 'memory' : null,
        ...(withCpu && { cpuSeconds: proc.cpuSecondsOf('', all, supervisor) }),
      };
    },
    activity: async () => proc.activityOf('', await processes(), supervisor),
    openFiles: async () => proc.listOpenFiles(await processes(), writes),
    async signalHandlers(signal) {
      const handlers = proc.handlersOf(await processes(), signal);
      signalAll(handlers, signal);
      return handlers.length;
    },
    setFrozen: (isFrozen) => tell(isFrozen ? 'stop' : 'continue'),
    isFrozen: async () => state === 'ended' || proc.areStopped(processes),
    kill() {
      isKilled = true;
      tell('kill');
      // Before Landlock ABI 6, a command can stop its supervisor.
      child.kill('SIGCONT');
    },
  };
}
