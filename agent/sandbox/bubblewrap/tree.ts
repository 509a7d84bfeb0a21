import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { release } from 'node:os';
import type { Readable } from 'node:stream';

import { GROUP_KILL } from '#agent/telemetry/group-kill.ts';
import { MIB } from '#contract/primitives.ts';
import { lowerSession } from '#runtime/os/priority.ts';
import { preferForOomKill } from '#runtime/os/process-memory.ts';

import { treeFilters } from '../calls/command-filters.ts';
import type { FilteredArch } from '../calls/filter-program.ts';
import { listenerProblem } from '../calls/supervisor-text.ts';
import type { Cgroup, Cgroups } from '../cgroup.ts';
import {
  bringsSystem,
  CHECKPOINT_PATH,
  type CommandEnd,
  FILE_TIME,
  NETWORK_PORT,
  type ProcessTree,
  type TreeOptions,
} from '../process-tree.ts';
import { DirectConnections } from './direct-connections.ts';
import { foldersAbove, hasTimeZone, IMAGE_AUTHORITIES, imageMounts, prefixMounts } from './environment-view.ts';
import { HostAddresses } from './host-addresses.ts';
import { type HostPerl, type Perl, perlCommand } from './host-perl.ts';
import { type JobPaths, needsRoomIn, placeJob } from './job-paths.ts';
import { groupsOf, JOB_USER, mapUsers, switchesUser } from './job-user.ts';
import { CHANNEL, FIRST_EXTRA_PIPE, type Launcher, pipeOf, WORKER_PIPES } from './launch.ts';
import { LoopbackConnector } from './loopback-connector.ts';
import { checkMountPoints } from './mount-points.ts';
import { receivePort } from './network-port.ts';
import { randomizeIds } from './random-ids.ts';
import { killSandbox, type StartedSupervisor, Supervisor } from './supervisor.ts';
import { encodeMessage, entryFields, listOf } from './supervisor-link.ts';
import { supervisorFilter } from './seccomp.ts';
import { authorityMounts, gpuMounts, sharedFolderMounts, softwareMounts, systemPrograms, type SystemView } from './system-view.ts';
import { createTreeFolder, SUPERVISOR_PATH, type TreeFolder } from './tree-folder.ts';
import {
  activityOf,
  areStopped,
  countTasks,
  cpuSecondsOf,
  handlersOf,
  largestOf,
  listOpenFiles,
  listProcesses,
  measureMemory,
  sessionFolders,
  sharedFileBytes,
} from './tree-processes.ts';
import { answerTrial } from './trial-root.ts';
import { mountRoot } from './user-root.ts';
import { WorkOverlay } from './work-overlay.ts';

const OPTIONS_PIPE = FIRST_EXTRA_PIPE;
const INFO_PIPE = FIRST_EXTRA_PIPE + 1;
const USERS_PIPE = FIRST_EXTRA_PIPE + 2;

/** The memory of bubblewrap and the supervisor, which share the job's cgroup. */
const OVERHEAD_BYTES = 16 * MIB;
const OVERHEAD_BYTES_PER_ENTRY = 2048;
/** The memory that the server of a session, such as JupyterLab, is assumed to need. */
const SERVER_BYTES = 256 * MIB;
/** A core size of 1 also keeps the kernel from piping a dump to the machine's crash reporter. */
export const RESOURCE_LIMITS = { core: 1, nofile: 4096, stack: 8 * MIB, nice: 0, rtprio: 0 };

const UNLIMITED = String(2n ** 64n - 1n);

/** /usr/local comes last, so that a command means the distribution's program on every machine that has it. */
export const ENVIRONMENT = {
  PATH: '/usr/bin:/bin:/usr/local/bin',
  LANG: 'C.UTF-8',
  HOME: '/tmp',
  TMPDIR: '/tmp',
  PWD: '/work',
  USER: 'job',
};

export interface TreeTools {
  readonly launch: Launcher;
  readonly arch: FilteredArch;
  readonly perl: Perl;
  /** The machine's Perl, prepared to start inside a container image. Without it no image can run. */
  readonly hostPerl: HostPerl | undefined;
  readonly cgroups: Cgroups | undefined;
  /** Whether bubblewrap can limit a tmpfs. If not, /dev/shm has the kernel's default size, and only the memory limit bounds it. */
  readonly sizesTmpfs: boolean;
}

/** Before Linux 5.14, RLIMIT_NPROC counts all processes of the user, not those of one user namespace. */
export function kernelLimitsTasks(): boolean {
  const [major = 0, minor = 0] = release().split('.', 2).map(Number);
  return major > 5 || (major === 5 && minor >= 14);
}

/** Starts a process tree under bubblewrap, with supervisor.pl as its first process. */
export async function openTree(tools: TreeTools, options: TreeOptions): Promise<ProcessTree> {
  const perl = perlCommand(tools.perl);
  const unwatched = await listenerProblem(perl, tools.arch);
  const listens = unwatched === undefined;
  const { root, user } = options;
  const trial = root !== undefined && 'allows' in root.files ? root.files : undefined;
  if ((options.overlay ?? trial) !== undefined && !listens)
    throw new Error(`an overlay needs seccomp notifications and permission to use ptrace: ${unwatched.reason}`);
  // A trial must be able to read its user's files.
  const asNobody = trial === undefined && switchesUser();
  const addresses = options.hosts?.length ? new HostAddresses(options.hosts) : undefined;
  const system = systemOf(tools, options);
  const paths = placeJob(system.first, options, tools.hostPerl !== undefined);
  const workdir = paths.work;
  const folder = await createTreeFolder(options, paths, asNobody, addresses);
  let cgroup: Cgroup | undefined;
  let child: ChildProcess | undefined;
  try {
    const { memoryBytes, tasks, entries, gpus, hasNetwork = false } = options;
    const groups = asNobody ? groupsOf(gpus?.devices ?? []) : [];
    const args = optionsOf(options, { ...system, first: paths.system }, folder, { asNobody, sizesTmpfs: tools.sizesTmpfs });
    const overhead = OVERHEAD_BYTES + entries.length * OVERHEAD_BYTES_PER_ENTRY;
    const hasWorkerPipes = options.hasChannel === true || trial !== undefined;
    // Three extra tasks: bubblewrap, the supervisor, and one that lets the agent detect that the limit was exceeded.
    cgroup = tools.cgroups?.create({
      memoryBytes: memoryBytes + overhead,
      tasks: tasks + 3,
      killsSingly: options.reservedBytes !== undefined,
    });
    child = tools.launch({
      // Options go through a pipe, because every user of the machine can read a command line.
      args: ['--args', String(OPTIONS_PIPE), '--', ...system.perl, SUPERVISOR_PATH, tools.arch],
      filter: supervisorFilter(tools.arch),
      cgroup,
      // Under a group kill, only the commands get a low priority (calls/listener.pl).
      hasNormalPriority: GROUP_KILL !== null,
      extraPipes: 3,
      hasChannel: hasNetwork,
      hasWorkerPipes,
    });
    if (child.pid === undefined) await once(child, 'spawn');
    const ended = endOf(child);
    pipeOf(child, OPTIONS_PIPE).end(args.map((each) => `${each}\0`).join(''));
    const supervisor = await supervisorOf(pipeOf(child, INFO_PIPE));
    if (supervisor === null) throw new Error(await ended);
    if (asNobody) mapUsers(supervisor, groups);
    preferForOomKill(supervisor);
    // Any byte tells a waiting bubblewrap that the users are mapped.
    pipeOf(child, USERS_PIPE).end('x');
    const stack = (user ?? root ?? { stackBytes: RESOURCE_LIMITS.stack }).stackBytes ?? UNLIMITED;
    const limits = { ...RESOURCE_LIMITS, stack, ...(kernelLimitsTasks() && { nproc: tasks + 2 }) };
    const shared = entryFields(entries, (file) => folder.sourceOf(file));
    const port = hasNetwork ? receivePort(child) : undefined;
    const followsPaths = trial !== undefined || options.isChecked === true;
    const filters = treeFilters(tools.arch, options, { listens, followsPaths, hasCgroup: cgroup !== undefined, work: workdir });
    const settings = [
      JOB_USER,
      FILE_TIME,
      CHANNEL,
      hasNetwork ? NETWORK_PORT : 0,
      Number(options.overlay !== undefined),
      filters.main,
      filters.entered,
      workdir,
      (user ?? root)?.enteredPath ?? '',
      (user ?? root)?.umask ?? 0o022,
      root === undefined ? '' : trial === undefined ? 'captured' : 'trial',
      Number(options.isChecked === true),
    ];
    const workerPipes = hasWorkerPipes ? [WORKER_PIPES.requests, WORKER_PIPES.replies] : [];
    const aliases = paths.clientPaths.flatMap(([place, target]) => [target, `${workdir}/${place}`]);
    const outer = [...paths.outer.map(({ target }) => target), ...paths.workLinks, ...aliases, ...aliases.flatMap(foldersAbove)];
    const lists = [filters.listening, workerPipes, groups, Object.entries(limits).flat(), folder.emptied, outer, aliases].flatMap(listOf);
    pipeOf(child, 0).write(encodeMessage(['setup', ...settings, ...lists, ...shared]));
    const randomized = options.randomIds === true ? randomizeIds(perl, tools.arch, supervisor) : undefined;
    const direct = port && addresses && new DirectConnections(addresses);
    if (direct !== undefined && (await Promise.race([port?.opened.then(() => true), ended])) === true)
      await direct.open(perl, tools.arch, supervisor);
    const overlay = options.overlay && new WorkOverlay(perl, tools.arch, supervisor, options.overlay.length, workdir, aliases);
    const placeRoot = async (): Promise<string | null> =>
      folder.rootPlan ? mountRoot(perl, tools.arch, supervisor, folder.rootPlan) : null;
    if (trial !== undefined) answerTrial(pipeOf(child, WORKER_PIPES.replies), pipeOf(child, WORKER_PIPES.requests), trial);
    const isProxyPort = (each: number): boolean => (hasNetwork && each === NETWORK_PORT) || addresses?.redirects(each) === true;
    const openConnector = (): LoopbackConnector => new LoopbackConnector(perl, tools.arch, supervisor);
    const tree = createProcessTree(
      { child, pid: supervisor, ended, cgroup, port },
      { direct, overlay, placeRoot, isProxyPort, openConnector },
      folder,
      paths,
      options,
    );
    return Object.assign(tree, { unplaced: paths.unplaced, hasRoomFor: paths.hasRoomFor, idsProblem: await randomized });
  } catch (error) {
    if (child !== undefined) killSandbox(child);
    await Promise.all([cgroup?.remove(), folder.remove()]);
    throw error;
  }
}

function variablesOf({ work, home }: JobPaths, { user, root, environment }: TreeOptions): Record<string, string> {
  if (root !== undefined && user === undefined) return { PWD: work, HOME: root.home };
  const own = user && { HOME: home ?? ENVIRONMENT.HOME, USER: user.user };
  return { ...ENVIRONMENT, PWD: work, ...own, ...(!hasTimeZone(environment) && { TZ: 'UTC' }) };
}

/** The programs and libraries that a sandbox sees, and the command that starts Perl among them. */
function systemOf({ perl, hostPerl }: TreeTools, given: TreeOptions): SystemView & { readonly perl: readonly string[] } {
  const { environment, hasNetwork, gpus, settings, software, sharedFolders = [], outer = [], tops = [] } = given;
  if (bringsSystem(given)) {
    if (hostPerl === undefined) throw new Error('this machine cannot run container images');
    const isOpened = (folder: string): boolean => needsRoomIn(folder, given);
    const image = environment === undefined ? [] : imageMounts(environment.folder, sharedFolders.length > 0, isOpened, gpus?.driverStore);
    return { first: [...image, ...hostPerl.options, ...(hasNetwork === true ? IMAGE_AUTHORITIES : [])], last: [], perl: hostPerl.argv };
  }
  const { first, last } = systemPrograms(settings);
  const parents = ['/var/cache', '/var/lib', '/corpgrid'].flatMap((folder) => ['--dir', folder]);
  const prefix = environment === undefined ? [] : prefixMounts(environment.folder);
  // Outer inputs and the root's links are there before the supervisor starts. As in an image, it then uses `hostPerl`, which loads nothing from the root.
  const chosen = outer.length > 0 || tops.some(({ kind }) => kind === 'link') ? (hostPerl ?? perl) : perl;
  const { options, argv } = typeof chosen === 'string' ? { options: [], argv: [chosen] } : chosen;
  return {
    first: [...parents, ...first, ...(hasNetwork === true ? authorityMounts() : []), ...softwareMounts(software), ...prefix, ...options],
    last,
    perl: argv,
  };
}

function optionsOf(
  options: TreeOptions,
  system: SystemView,
  folder: TreeFolder,
  { asNobody, sizesTmpfs }: { readonly asNobody: boolean; readonly sizesTmpfs: boolean },
): readonly string[] {
  const { memoryBytes, reservedBytes, gpus, environment, sharedFolders } = options;
  // Killing a process frees no file, so the files of a session must leave room for its server.
  const sharedBytes = reservedBytes === undefined ? memoryBytes + MIB : reservedBytes - Math.min(SERVER_BYTES, reservedBytes / 2);
  const mounts = [
    system.first,
    ['--proc', '/proc', '--ro-bind', '/proc/sys', '/proc/sys', '--dev', '/dev'],
    ['--perms', '1777', ...(sizesTmpfs ? ['--size', String(sharedBytes)] : []), '--tmpfs', '/dev/shm'],
    gpus === undefined
      ? []
      : ['--dir', '/dev/dri', ...gpuMounts(gpus, bringsSystem(options) ? { layout: 'root', folder: '/' } : environment)],
    folder.mounts,
    sharedFolderMounts(sharedFolders),
    system.last,
    ['--remount-ro', '/dev', '--remount-ro', '/'],
  ].flat();
  if (bringsSystem(options)) checkMountPoints(mounts);
  // For a root agent the supervisor starts as root, and gives up these capabilities when it changes its user.
  const user = asNobody
    ? ['--userns-block-fd', String(USERS_PIPE), '--cap-add', 'CAP_SETUID', '--cap-add', 'CAP_SETGID']
    : ['--uid', String(JOB_USER), '--gid', String(JOB_USER)];
  return [...user, '--as-pid-1', '--info-fd', String(INFO_PIPE), ...mounts, '--chdir', '/'];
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

/** Resolves to the reason when the process has exited. No command can write to this stderr. */
export async function endOf(child: ChildProcess): Promise<string> {
  let stderr = '';
  const stream = pipeOf(child, 2).on('data', (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-1000)));
  await Promise.all([new Promise((resolve) => child.once('exit', resolve)), new Promise((resolve) => stream.once('close', resolve))]);
  return stderr.trim() || `it was killed from outside (${child.signalCode ?? `exit code ${child.exitCode}`})`;
}

/** What serves a sandbox from outside. */
interface HostServices {
  readonly direct: DirectConnections | undefined;
  readonly overlay: WorkOverlay | undefined;
  /** Mounts `TreeOptions.root`, if there is one. Resolves to null or the problem. */
  readonly placeRoot: () => Promise<string | null>;
  readonly isProxyPort: (port: number) => boolean;
  readonly openConnector: () => LoopbackConnector;
}

function createProcessTree(
  started: StartedSupervisor,
  { direct, overlay, placeRoot, isProxyPort, openConnector }: HostServices,
  folder: TreeFolder,
  paths: JobPaths,
  options: TreeOptions,
): ProcessTree {
  const { child, cgroup } = started;
  const { scheduler, memoryBytes, reservedBytes, tasks, hasChannel = false } = options;
  const root = `/proc/${started.pid}/root`;
  const scratch = folder.emptied.filter((each) => each !== '/dev/shm');
  const others = [`${root}/dev/shm`].concat(options.checkpointFolder ?? []);
  let hasLowestPriority = false;
  let isClean = !hasChannel && options.root === undefined;
  let connector: LoopbackConnector | undefined;
  /** Chosen from the last sample, because the process that was the largest then may have ended, and the next largest is not at fault. */
  let largest: ReturnType<typeof largestOf>;
  let killedPid: number | undefined;
  let closing: Promise<void> | undefined;
  const supervisor: Supervisor = new Supervisor(started, scheduler, (report) => {
    if (report === undefined) return exceededBy({ memoryBytes: 0, tasks: 0 });
    const exceeded = exceededBy({ memoryBytes: sharedBytes(), tasks: report.tasks });
    isClean &&= report.isReusable && exceeded === null;
    return exceeded;
  });
  void supervisor.lost.then(() => direct?.close());
  const isEntered = (): boolean => supervisor.isEntered || connector !== undefined;
  const sharedBytes = (): number => sharedFileBytes(root) + supervisor.systemVBytes;
  const isRunning = (): boolean => supervisor.state === 'running';

  function exceededBy(used: { readonly memoryBytes: number; readonly tasks: number }): CommandEnd['exceeded'] {
    if (reservedBytes === undefined && (used.memoryBytes > memoryBytes || cgroup?.exceededMemory() === true)) return 'memory';
    return used.tasks > tasks || cgroup?.exceededTasks() === true ? 'tasks' : null;
  }

  async function mountFiles(): Promise<string | null> {
    return supervisor.state === 'ended' ? null : ((await placeRoot()) ?? (await overlay?.renew()) ?? null);
  }

  return {
    channel: hasChannel
      ? {
          requests: pipeOf(child, WORKER_PIPES.requests),
          replies: pipeOf(child, WORKER_PIPES.replies),
          provide: folder.provide,
          drainOutput: () => supervisor.drainOutput(),
        }
      : undefined,
    scratchFolders: folder.scratchFolders,
    environment: variablesOf(paths, options),
    checkpointPath: CHECKPOINT_PATH,
    get isReusable() {
      return supervisor.state === 'idle' && isClean && !isEntered();
    },
    get isEntered() {
      return isEntered();
    },
    enter: (command) => supervisor.enter(command),
    isProxyPort,
    loopback() {
      if (!isRunning()) return null;
      if (connector?.hasEnded !== false) connector = openConnector();
      return connector;
    },
    async run(command) {
      const wasClean = isClean;
      // A failure to hand over the files leaves some of them behind.
      isClean = false;
      const files = await folder.handOver(command);
      const problem = (overlay ?? options.root) !== undefined && command.argv.length > 0 ? await supervisor.ready.then(mountFiles) : null;
      if (supervisor.state === 'ended') return supervisor.lost;
      if (problem !== null) return { kind: 'lost', reason: problem, exceeded: null };
      isClean = wasClean;
      direct?.serve(command.proxy);
      const end = await supervisor.run(command, files);
      connector?.close();
      await direct?.finish(scheduler);
      await files.release().catch(() => (isClean = false));
      return end;
    },
    files: () => ({ ...folder.files, others, readyMs: supervisor.readyMs, ...(overlay && { workdir: overlay.folder }) }),
    async sample(withCpu = false, exactAbove) {
      const processes = isRunning() ? await listProcesses(root) : [];
      for (const session of sessionFolders(processes)) lowerSession(session, hasLowestPriority);
      const used = { tasks: countTasks(processes), memoryBytes: 0 };
      if (used.tasks <= tasks && isRunning())
        used.memoryBytes = await measureMemory(processes, sharedBytes(), exactAbove ?? reservedBytes ?? memoryBytes);
      if (exactAbove !== undefined) largest = largestOf(processes);
      return { memoryBytes: used.memoryBytes, exceeded: exceededBy(used), ...(withCpu && { cpuSeconds: cpuSecondsOf(root, processes) }) };
    },
    killLargest() {
      if (largest === undefined || largest.pid === killedPid) return undefined;
      killedPid = largest.pid;
      supervisor.send(['signal', 'KILL', killedPid]);
      return largest.name;
    },
    oomKills: cgroup && (() => cgroup.oomKills()),
    activity: async () => activityOf(root, await listProcesses(root)),
    async openFiles() {
      const folders = [paths.work, ...paths.clientPaths.map(([, target]) => target), '/corpgrid', ...scratch];
      return isRunning() ? listOpenFiles(await listProcesses(root), options.root ? [''] : folders) : [];
    },
    async signalHandlers(signal) {
      const handlers = isRunning() ? handlersOf(await listProcesses(root), signal) : [];
      if (handlers.length > 0) supervisor.send(['signal', signal.slice('SIG'.length), ...handlers]);
      return handlers.length;
    },
    setLowestPriority(isLowest) {
      hasLowestPriority = isLowest;
      cgroup?.setLowestPriority(isLowest);
    },
    peek: () => supervisor.send(['peek']),
    freeze: () => supervisor.setFrozen(isRunning()),
    async isFrozen() {
      if (!isRunning()) return supervisor.state === 'idle';
      return cgroup === undefined ? areStopped(() => listProcesses(root)) : cgroup.isFrozen();
    },
    pageOut: cgroup && (() => cgroup.pageOut()),
    thaw: () => supervisor.setFrozen(false),
    kill() {
      isClean = false;
      direct?.serve(undefined);
      supervisor.kill();
    },
    close() {
      isClean = false;
      killSandbox(child);
      closing ??= supervisor.lost
        .then(() => overlay?.close())
        .then(() => Promise.allSettled([cgroup?.remove(), folder.remove()]))
        .then(() => undefined);
      return closing;
    },
  };
}
