import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { release } from 'node:os';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

import { MIB } from '#contract/primitives.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { lowerSession, lowerSessionPriority } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';
import { preferForOomKill } from '#runtime/os/process-memory.ts';
import { isAlive } from '#runtime/os/processes.ts';

import type { Cgroup, Cgroups } from '../cgroup.ts';
import {
  CHECKPOINT_PATH,
  type CommandEnd,
  FILE_TIME,
  NETWORK_PORT,
  type ProcessTree,
  type TreeCommand,
  type TreeOptions,
} from '../process-tree.ts';
import { hasTimeZone, imageMounts, prefixMounts } from './environment-view.ts';
import type { HostPerl } from './host-perl.ts';
import { groupsOf, JOB_USER, mapUsers, switchesUser } from './job-user.ts';
import { CHANNEL, FIRST_EXTRA_PIPE, type Launcher, pipeOf, WORKER_PIPES } from './launch.ts';
import { type NetworkPort, receivePort } from './network-port.ts';
import { encodeMessage, entryFields, listOf, readReports, type Report } from './supervisor-link.ts';
import { type FilteredArch, processTreeFilter } from './seccomp.ts';
import { authorityMounts, gpuMounts, sharedFolderMounts, systemPrograms, type SystemView } from './system-view.ts';
import { createTreeFolder, SUPERVISOR_PATH, type TreeFolder } from './tree-folder.ts';
import {
  countTasks,
  handlesSignal,
  listOpenFiles,
  listProcesses,
  measureMemory,
  sessionFolders,
  sharedFileBytes,
  stoppedState,
} from './tree-processes.ts';

/**
 * A process tree under bubblewrap, with supervisor.pl as its first process.
 *
 *   idle ──run──▶ preparing ──▶ running ──▶ idle        any state ──close, or the death of the supervisor──▶ ended
 */

const [OPTIONS_PIPE, INFO_PIPE, USERS_PIPE] = [FIRST_EXTRA_PIPE, FIRST_EXTRA_PIPE + 1, FIRST_EXTRA_PIPE + 2];

/** The memory of bubblewrap and the supervisor, which share the job's cgroup. */
const OVERHEAD_BYTES = 16 * MIB;
const OVERHEAD_BYTES_PER_ENTRY = 2048;
/** A core size of 1 also keeps the kernel from piping a dump to the machine's crash reporter. */
const RESOURCE_LIMITS = { core: 1, nofile: 4096, stack: 8 * MIB, nice: 0, rtprio: 0 };
/** How long the supervisor may take to kill a command and deliver its last output. */
const KILL_MS = 2000;
const EMPTY_WITHIN_MS = 60_000;

/** /usr/local comes last, so that a command means the distribution's program on every machine that has it. */
const ENVIRONMENT = { PATH: '/usr/bin:/bin:/usr/local/bin', LANG: 'C.UTF-8', HOME: '/tmp', TMPDIR: '/tmp', PWD: '/work', USER: 'job' };

export interface TreeTools {
  readonly launch: Launcher;
  readonly arch: FilteredArch;
  readonly perl: string;
  /** Without it there are no images. */
  readonly hostPerl: HostPerl | undefined;
  readonly cgroups: Cgroups | undefined;
  /** Without it /dev/shm has the kernel's default size, and only the memory limit bounds it. */
  readonly sizesTmpfs: boolean;
}

/** Before Linux 5.14, RLIMIT_NPROC counts all processes of the user, not those of one user namespace. */
export function kernelLimitsTasks(): boolean {
  const [major = 0, minor = 0] = release().split('.', 2).map(Number);
  return major > 5 || (major === 5 && minor >= 14);
}

export async function openTree(tools: TreeTools, options: TreeOptions): Promise<ProcessTree> {
  const asNobody = switchesUser();
  const folder = await createTreeFolder(options, asNobody);
  let cgroup: Cgroup | undefined;
  let child: ChildProcess | undefined;
  try {
    const { memoryBytes, tasks, entries, gpus, hasNetwork = false } = options;
    const groups = asNobody ? groupsOf(gpus?.devices ?? []) : [];
    const system = systemOf(tools, options);
    const args = optionsOf(options, system, folder, { asNobody, sizesTmpfs: tools.sizesTmpfs });
    const overhead = OVERHEAD_BYTES + entries.length * OVERHEAD_BYTES_PER_ENTRY;
    // Three extra tasks: bubblewrap, the supervisor, and one that lets the agent detect that the limit was exceeded.
    cgroup = tools.cgroups?.create({ memoryBytes: memoryBytes + overhead, tasks: tasks + 3 });
    child = tools.launch({
      // Options go through a pipe, because every user of the machine can read a command line.
      args: ['--args', String(OPTIONS_PIPE), '--', ...system.perl, SUPERVISOR_PATH, tools.arch],
      filter: processTreeFilter(tools.arch, { hasCgroup: cgroup !== undefined, hasGpus: gpus !== undefined }),
      cgroup,
      extraPipes: 3,
      hasChannel: hasNetwork,
      hasWorkerPipes: options.hasChannel,
    });
    if (child.pid === undefined) await once(child, 'spawn');
    const ended = endOf(child);
    pipeOf(child, OPTIONS_PIPE).end(args.map((each) => `${each}\0`).join(''));
    const supervisor = await supervisorOf(pipeOf(child, INFO_PIPE));
    if (supervisor === null) throw new Error(await ended);
    if (asNobody) mapUsers(supervisor, groups);
    preferForOomKill(supervisor);
    pipeOf(child, USERS_PIPE).end('x');
    const limits = { ...RESOURCE_LIMITS, ...(kernelLimitsTasks() && { nproc: tasks + 2 }) };
    const shared = entryFields(entries, (file) => folder.sourceOf(file));
    const port = hasNetwork ? receivePort(child) : undefined;
    const settings = [JOB_USER, FILE_TIME, CHANNEL, hasNetwork ? NETWORK_PORT : 0];
    const workerPipes = options.hasChannel === true ? [WORKER_PIPES.requests, WORKER_PIPES.replies] : [];
    const lists = [workerPipes, groups, Object.entries(limits).flat()].flatMap(listOf);
    pipeOf(child, 0).write(encodeMessage(['setup', ...settings, ...lists, ...shared]));
    return control({ child, supervisor, ended, cgroup, folder, port }, options);
  } catch (error) {
    if (child !== undefined) killSandbox(child);
    await Promise.all([cgroup?.remove(), folder.remove()]);
    throw error;
  }
}

/** The programs and libraries that a sandbox sees, and the command that starts Perl among them. */
function systemOf(
  { perl, hostPerl }: TreeTools,
  { environment, hasNetwork, gpus, sharedFolders = [] }: TreeOptions,
): SystemView & { readonly perl: readonly string[] } {
  if (environment?.layout === 'root') {
    if (hostPerl === undefined) throw new Error('this machine cannot run container images');
    const image = imageMounts(environment.folder, sharedFolders.length > 0, gpus?.driverStore);
    return { first: [...image, ...hostPerl.options], last: [], perl: hostPerl.argv };
  }
  const { first, last } = systemPrograms();
  const parents = ['/etc', '/etc/ssl', '/var/cache', '/var/lib', '/corpgrid'].flatMap((folder) => ['--dir', folder]);
  const prefix = environment === undefined ? [] : prefixMounts(environment.folder);
  return { first: [...parents, ...first, ...(hasNetwork === true ? authorityMounts() : []), ...prefix], last, perl: [perl] };
}

function optionsOf(
  { memoryBytes, gpus, environment, sharedFolders }: TreeOptions,
  system: SystemView,
  folder: TreeFolder,
  { asNobody, sizesTmpfs }: { readonly asNobody: boolean; readonly sizesTmpfs: boolean },
): readonly string[] {
  return [
    // For a root agent the supervisor starts as root, and gives up these capabilities when it changes its user.
    asNobody
      ? ['--userns-block-fd', String(USERS_PIPE), '--cap-add', 'CAP_SETUID', '--cap-add', 'CAP_SETGID']
      : ['--uid', String(JOB_USER), '--gid', String(JOB_USER)],
    ['--as-pid-1', '--info-fd', String(INFO_PIPE)],
    system.first,
    ['--proc', '/proc', '--ro-bind', '/proc/sys', '/proc/sys', '--dev', '/dev'],
    ['--perms', '1777', ...(sizesTmpfs ? ['--size', String(memoryBytes + MIB)] : []), '--tmpfs', '/dev/shm'],
    gpus === undefined ? [] : ['--dir', '/dev/dri', ...gpuMounts(gpus, environment)],
    folder.mounts,
    sharedFolderMounts(sharedFolders),
    system.last,
    ['--remount-ro', '/dev', '--remount-ro', '/', '--chdir', '/'],
  ].flat();
}

/** The pid of the sandbox's first process; null if bubblewrap ended before starting it. */
async function supervisorOf(info: Readable): Promise<number | null> {
  let text = '';
  for await (const chunk of info.iterator({ destroyOnReturn: false })) {
    text += String(chunk);
    if (text.includes('}')) break;
  }
  info.resume();
  const pid = /"child-pid": *(\d+)/.exec(text)?.[1];
  return pid === undefined ? null : Number(pid);
}

/** Resolves to the reason when bubblewrap has exited. No command can write to this stderr. */
async function endOf(child: ChildProcess): Promise<string> {
  let stderr = '';
  const stream = pipeOf(child, 2).on('data', (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-1000)));
  await Promise.all([new Promise((resolve) => child.once('exit', resolve)), new Promise((resolve) => stream.once('close', resolve))]);
  return stderr.trim() || `it was killed from outside (${child.signalCode ?? `exit code ${child.exitCode}`})`;
}

/** Kills bubblewrap and the supervisor, whose death ends the namespace. After bubblewrap's exit its guard has done that. */
function killSandbox(child: ChildProcess): void {
  if (child.exitCode === null && child.signalCode === null) signalGroup(child, 'SIGKILL');
}

interface Started {
  readonly child: ChildProcess;
  readonly supervisor: number;
  readonly ended: Promise<string>;
  readonly cgroup: Cgroup | undefined;
  readonly folder: TreeFolder;
  readonly port: NetworkPort | undefined;
}

function control(
  { child, supervisor, ended, cgroup, folder, port }: Started,
  { scheduler, memoryBytes, tasks, environment, hasChannel = false }: TreeOptions,
): ProcessTree {
  const root = `/proc/${supervisor}/root`;
  const lowering = lowerSessionPriority(scheduler, child.pid ?? supervisor);
  let state: 'idle' | 'preparing' | 'running' | 'ended' = 'idle';
  let current: { readonly command: TreeCommand; readonly resolve: (end: CommandEnd) => void } | null = null;
  let isClean = !hasChannel;
  let drained: (() => void) | undefined;
  let isHeld = false;
  let killing: Cancellable | undefined;
  let closing: Promise<void> | undefined;

  function send(fields: readonly (string | number)[]): void {
    if (state !== 'ended') pipeOf(child, 0).write(encodeMessage(fields));
  }

  function hold(isFrozen: boolean): void {
    if (isHeld === isFrozen) return;
    isHeld = isFrozen;
    if (cgroup === undefined) send([isFrozen ? 'stop' : 'continue']);
    else if (state !== 'ended') cgroup.setFrozen(isFrozen);
  }

  function exceededBy(used: { readonly memoryBytes: number; readonly tasks: number }): CommandEnd['exceeded'] {
    if (used.memoryBytes > memoryBytes || cgroup?.exceededMemory() === true) return 'memory';
    return used.tasks > tasks || cgroup?.exceededTasks() === true ? 'tasks' : null;
  }

  function finish(report: Extract<Report, { type: 'exit' }>): void {
    const exceeded = exceededBy({ memoryBytes: sharedFileBytes(root), tasks: report.tasks });
    isClean &&= report.isReusable && exceeded === null;
    killing?.cancel();
    port?.serve(undefined);
    hold(false);
    state = 'idle';
    drained?.();
    current?.resolve({ ...report.exit, exceeded });
    current = null;
  }

  async function serve(): Promise<CommandEnd> {
    try {
      for await (const report of readReports(pipeOf(child, 1))) {
        if (report.type === 'exit') finish(report);
        else if (report.type === 'drained') drained?.();
        else if (report.type === 'output') await current?.command.output(report.stream, report.bytes);
        else {
          state = 'running';
          current?.command.started();
        }
      }
    } catch {
      killSandbox(child);
    }
    state = 'ended';
    drained?.();
    port?.close();
    const reason = await ended;
    lowering.cancel();
    killing?.cancel();
    // Bubblewrap exits before the namespace is empty. The supervisor ends only after all other processes have.
    for (let waited = 0; waited < EMPTY_WITHIN_MS && isAlive(supervisor); waited += 2) await sleep(2);
    for (const pipe of child.stdio) pipe?.destroy();
    const end = { kind: 'lost', reason, exceeded: exceededBy({ memoryBytes: 0, tasks: 0 }) } as const;
    current?.resolve(end);
    return end;
  }
  const lost = serve();

  async function drainOutput(): Promise<void> {
    if (state !== 'running') return;
    send(['drain']);
    await new Promise<void>((resolve) => (drained = resolve));
  }

  return {
    channel: hasChannel
      ? {
          requests: pipeOf(child, WORKER_PIPES.requests),
          replies: pipeOf(child, WORKER_PIPES.replies),
          provide: folder.provide,
          drainOutput,
        }
      : undefined,
    scratchFolders: folder.scratchFolders,
    environment: hasTimeZone(environment) ? ENVIRONMENT : { ...ENVIRONMENT, TZ: 'UTC' },
    checkpointPath: CHECKPOINT_PATH,
    get isReusable() {
      return state === 'idle' && isClean;
    },
    async run(command) {
      const wasClean = isClean;
      // A failure to hand over the files leaves some of them behind.
      isClean = false;
      const files = await folder.handOver(command);
      if (state === 'ended') return lost;
      isClean = wasClean;
      state = 'preparing';
      const end = await new Promise<CommandEnd>((resolve) => {
        current = { command, resolve };
        port?.serve(command.connection);
        const settings = [files.stdin, files.stdout, command.maxFileBytes, command.cwd ?? ''];
        const own = entryFields(command.entries, (file) => files.sourceOf(file));
        send(['run', ...settings, ...listOf(command.argv), ...listOf(Object.entries(command.env).flat()), ...own]);
      });
      await files.release().catch(() => (isClean = false));
      return end;
    },
    async results(without) {
      isClean &&= without.length === 0;
      return folder.results(without);
    },
    async sample() {
      const processes = state === 'running' ? await listProcesses(root) : [];
      for (const session of sessionFolders(processes)) lowerSession(session);
      const used = { tasks: countTasks(processes), memoryBytes: 0 };
      if (used.tasks <= tasks && state === 'running') used.memoryBytes = await measureMemory(root, processes, memoryBytes);
      return { memoryBytes: used.memoryBytes, exceeded: exceededBy(used) };
    },
    openFiles: async () => (state === 'running' ? listOpenFiles(root) : []),
    async signalHandlers(signal) {
      const handlers = state === 'running' ? (await listProcesses(root)).filter((each) => handlesSignal(each, signal)) : [];
      if (handlers.length > 0) send(['signal', signal.slice('SIG'.length), ...handlers.map(({ pid }) => pid)]);
      return handlers.length;
    },
    freeze: () => hold(state === 'running'),
    async isFrozen() {
      if (state !== 'running') return state === 'idle';
      if (cgroup !== undefined) return cgroup.isFrozen();
      const first = await stoppedState(root);
      // An empty list means that the program has not been started yet.
      return first !== null && first !== '' && first === (await stoppedState(root));
    },
    thaw: () => hold(false),
    kill() {
      isClean = false;
      if (state !== 'running') return killSandbox(child);
      send(['kill']);
      hold(false);
      killing ??= scheduler.after(KILL_MS, () => killSandbox(child));
    },
    close() {
      isClean = false;
      killSandbox(child);
      closing ??= lost.then(() => Promise.allSettled([cgroup?.remove(), folder.remove()])).then(() => undefined);
      return closing;
    },
  };
}
