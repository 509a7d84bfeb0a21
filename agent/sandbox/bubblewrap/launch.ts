import { type ChildProcess, spawn } from 'node:child_process';
import { openSync, readdirSync } from 'node:fs';
import { constants } from 'node:os';
import type { Duplex } from 'node:stream';

import { readKernelFile } from '#runtime/os/processes.ts';

import type { Cgroup } from '../cgroup.ts';

/** The descriptor from which bubblewrap reads the seccomp filter. */
const FILTER = 3;
/** The descriptor of a pipe that stays open as long as both the agent and the sandbox live. */
const LIVENESS_PIPE = 4;
/** The number of the first of `Launch.extraPipes`. */
export const FIRST_EXTRA_PIPE = 5;
/** The descriptor of `Launch.hasChannel`. */
export const CHANNEL = 8;
/** The descriptors of `Launch.hasWorkerPipes`. `GUARD` must close `replies`, and a shell can close only descriptors up to 9. */
export const WORKER_PIPES = { replies: 9, requests: 10 };

/** `--die-with-parent` does not cover bubblewrap's first milliseconds, so a shell in its process group kills the group when the agent ends. */
const GUARD = `(read -r _ <&${LIVENESS_PIPE}; kill -s KILL 0) </dev/null >/dev/null 2>&1 ${FILTER}<&- 5<&- 6<&- 7<&- ${CHANNEL}<&- 9<&- &`;
/** The guard stays outside the cgroup, where it cannot be frozen. */
const JOIN_CGROUP = '[ -z "$1" ] || echo 0 >"$1" || exit; shift;';
const SCRIPT = `${GUARD} ${JOIN_CGROUP} exec "$@" ${LIVENESS_PIPE}<&-`;

/** New namespaces of every kind and no capabilities. */
const ISOLATION = ['--unshare-user', '--unshare-all', '--cap-drop', 'ALL', '--die-with-parent', '--hostname', 'job'];

export interface Launch {
  /** Bubblewrap's further options, `--` and the command. */
  readonly args: readonly string[];
  readonly filter: Buffer;
  readonly cgroup: Cgroup | undefined;
  /** At most 3. */
  readonly extraPipes?: number;
  /** Adds Node's IPC channel, over which the program can pass a descriptor. */
  readonly hasChannel?: boolean | undefined;
  readonly hasWorkerPipes?: boolean | undefined;
  readonly hasNormalPriority?: boolean;
}

/** Starts bubblewrap at low priority as the leader of a new session. */
export type Launcher = (launch: Launch) => ChildProcess;

export function createLauncher(bubblewrap: string): Launcher {
  const inherited = inheritedDescriptors();
  // Node cannot close a descriptor for a child, only replace it. This one stays open as long as the agent runs.
  const nullDescriptor = inherited.length === 0 ? 'ignore' : openSync('/dev/null', 'r');
  return ({ args, filter, cgroup, extraPipes = 0, hasChannel = false, hasWorkerPipes = false, hasNormalPriority = false }) => {
    const pipes = FIRST_EXTRA_PIPE + extraPipes;
    const workerPipes = hasWorkerPipes ? Object.values(WORKER_PIPES) : [];
    const stdio = Array.from({ length: Math.max(hasChannel ? CHANNEL : pipes - 1, ...workerPipes, ...inherited) + 1 }, (_, n) => {
      if (n < pipes || workerPipes.includes(n)) return 'pipe';
      if (n === CHANNEL && hasChannel) return 'ipc';
      return inherited.includes(n) ? nullDescriptor : 'ignore';
    });
    // The priority is set first, because bubblewrap may start the program before the agent could lower it.
    const nice = hasNormalPriority ? [] : ['nice', '-n', String(constants.priority.PRIORITY_BELOW_NORMAL)];
    const command = [...nice, bubblewrap, ...ISOLATION, '--seccomp', String(FILTER), ...args];
    // A program could read bubblewrap's environment in /proc.
    const child = spawn('/bin/sh', ['-c', SCRIPT, 'sh', cgroup?.procsFile ?? '', ...command], { env: {}, cwd: '/', stdio, detached: true });
    if (child.pid === undefined) return child;
    // The pipes break if bubblewrap ends early, which its exit reports.
    for (const pipe of child.stdio) pipe?.on('error', () => undefined);
    pipeOf(child, FILTER).end(filter);
    child.once('exit', () => pipeOf(child, LIVENESS_PIPE).destroy());
    return child;
  };
}

export function pipeOf(child: ChildProcess, descriptor: number): Duplex {
  return child.stdio.at(descriptor) as Duplex;
}

const CLOSE_ON_EXEC = 0o2000000;

/** Descriptors that the agent's parent left open and that a child would inherit. Node marks only the lowest ones as close-on-exec. */
function inheritedDescriptors(): readonly number[] {
  return readdirSync('/proc/self/fd')
    .map(Number)
    .filter((descriptor) => {
      const flags = /^flags:\s*(\d+)/m.exec(readKernelFile(`/proc/self/fdinfo/${descriptor}`))?.[1];
      return descriptor > LIVENESS_PIPE && flags !== undefined && (Number.parseInt(flags, 8) & CLOSE_ON_EXEC) === 0;
    });
}
