import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, realpath, writeFile } from 'node:fs/promises';
import { constants } from 'node:os';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { lowerPriority } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import { type CommandEnd, graceOf, type TreeCommand, type TreeOptions, type TreeUsage } from '../process-tree.ts';
import { type Grants, relayOutput, type RunningCommand, type TreeFolders, workerPipes } from '../single-use-tree.ts';
import { runAtAgentDeath } from './guard.ts';
import type { LibSystem } from './libsystem.ts';
import { killMembers, markersOf, membersOf, signalAll } from './members.ts';
import { sandboxArguments } from './profile.ts';

/** Runs a command under Seatbelt. macOS has no cgroups, so the limits on memory and processes are polled. */

const KILL_MEMBERS = fileURLToPath(new URL('kill-members.main.ts', import.meta.url));
const MAX_OPEN_FILES = 4096;
/** RLIMIT_NPROC counts all processes of the user, who may start this many more meanwhile. */
const SPARE_PROCESSES = 256;
const POLL_MS = 50;

export interface CommandTools {
  readonly sandboxExec: string;
  /** The path of `system`. */
  readonly library: string;
  readonly system: LibSystem;
}

const quote = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;
const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);

/**
 * What the shell runs inside the sandbox. The job's variables are set here, so that they affect no program outside and appear in no command
 * line. A byte on descriptor 3 tells the agent that the sandbox has started. A worker's pipes arrive as 4 and 5.
 */
export function startScript(
  { argv, env, maxFileBytes }: Pick<TreeCommand, 'argv' | 'env' | 'maxFileBytes'>,
  processes: number,
  hasChannel = false,
): string {
  // Shells count in blocks of 512 or 1024 bytes. A limit above the hard limit is refused, and the lower one stays.
  const limits = { c: 0, f: Math.ceil(maxFileBytes / 512), n: MAX_OPEN_FILES, u: processes };
  return [
    ...Object.entries(limits).map(([option, value]) => `ulimit -${option} ${value} 2>/dev/null`),
    'umask 022',
    'printf s >&3',
    hasChannel ? 'exec 3<&4 4>&5 5>&-' : 'exec 3>&-',
    ...Object.entries(env).map(([name, value]) => `export ${quote(`${name}=${value}`)}`),
    `exec ${argv.map(quote).join(' ')}\n`,
  ].join('\n');
}

export async function startCommand(
  tools: CommandTools,
  options: TreeOptions,
  folders: TreeFolders,
  command: TreeCommand,
  { reads, writes, port }: Grants,
): Promise<RunningCommand> {
  const { readable: script, unreadable } = markersOf(folders.root);
  await writeFile(script, startScript(command, tools.system.listPids().length + options.tasks + SPARE_PROCESSES, options.hasChannel));
  await writeFile(unreadable, '');
  const sandbox = sandboxArguments({
    reads: [script, ...(await Promise.all(reads.map((file) => realpath(file))))],
    writes,
    port,
    hasGpus: options.gpus !== undefined,
  });
  const stdin = await open(command.stdinPath);
  try {
    const child = spawn(tools.sandboxExec, [...sandbox, '/bin/sh', script], {
      env: {},
      cwd: folders.work,
      stdio: [stdin.fd, 'pipe', 'pipe', 'pipe', ...(options.hasChannel === true ? (['pipe', 'pipe'] as const) : [])],
      detached: true,
    });
    if (child.pid === undefined) await once(child, 'spawn');
    lowerPriority(child.pid);
    return watch(tools, options, folders.root, command, child);
  } finally {
    // Not awaited: the caller must have the handle before the command is reported as started.
    stdin.close().catch(() => undefined);
  }
}

function watch(
  { system, library }: CommandTools,
  limits: TreeOptions,
  root: string,
  command: TreeCommand,
  child: ChildProcess,
): RunningCommand {
  const exited = new Promise((resolve) => child.once('exit', resolve));
  let hasEnded = false;
  let isFrozen = false;
  let isKilled = false;
  const members = (): number[] => (hasEnded ? [] : membersOf(system, root));

  function kill(): void {
    isKilled = true;
    // The group covers the time before the sandbox is applied.
    if (child.exitCode === null && child.signalCode === null) signalGroup(child, 'SIGKILL');
    signalAll(members(), 'SIGKILL');
  }
  const dismissGuard = runAtAgentDeath([process.execPath, KILL_MEMBERS, library, root], kill);

  /** Repeated while frozen, because a process that has not stopped yet can start or continue another one. */
  function stopAll(): boolean {
    const running = members().filter((pid) => !system.status(pid).isStopped);
    signalAll(running, 'SIGSTOP');
    return running.length === 0;
  }

  function usage(): TreeUsage {
    const pids = members();
    const memoryBytes = sum(pids.map((pid) => system.footprint(pid)));
    if (memoryBytes > limits.memoryBytes) return { memoryBytes, exceeded: 'memory' };
    return { memoryBytes, exceeded: sum(pids.map((pid) => system.threads(pid))) > limits.tasks ? 'tasks' : null };
  }

  async function run(): Promise<CommandEnd> {
    // Node discards what is unread when the process exits, unless the stream has a reader by then.
    const hasStarted = text(child.stdio[3] as Readable).then(
      (sent) => sent !== '',
      () => false,
    );
    let refusal = '';
    const output: TreeCommand['output'] = async (stream, bytes) => {
      if (await hasStarted) return command.output(stream, bytes);
      refusal += Buffer.from(bytes).toString();
    };
    void hasStarted.then((isSo) => isSo && command.started());
    const relayed = [relayOutput({ output }, 'stdout', child.stdout), relayOutput({ output }, 'stderr', child.stderr)];
    await exited;
    const { exceeded } = usage();
    const isOutlived = (): boolean => exceeded === null && !isKilled && members().length > 0;
    if (isOutlived()) void graceOf(command, child.exitCode).then(() => (isKilled = true));
    while (isOutlived()) await sleep(POLL_MS);
    const leftovers = members().length;
    await killMembers(system, root);
    hasEnded = true;
    dismissGuard();
    await Promise.all(relayed);
    if (!(await hasStarted)) return { kind: 'lost', reason: refusal.trim() || 'sandbox-exec was killed', exceeded: null };
    return { kind: 'exit', code: child.exitCode, signal: child.signalCode, startError: null, maxResidentBytes: 0, leftovers, exceeded };
  }

  return {
    ended: run(),
    pipes: limits.hasChannel === true ? workerPipes(child, 4) : undefined,
    async sample() {
      if (isFrozen) stopAll();
      return usage();
    },
    activity: async () => ({ isRunning: members().some((pid) => system.runningThreads(pid) > 0) }),
    async openFiles() {
      const counted = new Set<bigint>();
      return members()
        .flatMap((pid) => system.openFiles(pid))
        .map(({ inode, ...file }) => {
          const isCounted = counted.has(inode);
          counted.add(inode);
          return isCounted ? { ...file, deletedBytes: 0 } : file;
        });
    },
    async signalHandlers(signal) {
      const handlers = members().filter((pid) => {
        const { caught } = system.status(pid);
        const catches = (name: NodeJS.Signals): boolean => ((caught >>> (constants.signals[name] - 1)) & 1) === 1;
        // With an EXIT trap bash catches every fatal signal, only to run the trap and die.
        return catches(signal) && !catches('SIGVTALRM');
      });
      signalAll(handlers, signal);
      return handlers.length;
    },
    setFrozen(frozen) {
      isFrozen = frozen;
      if (frozen) stopAll();
      else signalAll(members(), 'SIGCONT');
    },
    isFrozen: async () => hasEnded || (isFrozen && stopAll()),
    kill,
  };
}
