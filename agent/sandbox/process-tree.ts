import type { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

import type { LogStream, ResourceSample } from '#contract/agent/attempt-report.ts';
import type { ClientPath } from '#contract/data/client-paths.ts';
import type { EnvironmentLayout } from '#contract/environments/built-environment.ts';
import type { ExecChannel, ExecCommand } from '#contract/exec/exec.ts';
import type { Capture } from '#contract/environments/capture.ts';
import type { Scheduler } from '#runtime/actor/host.ts';

import type { TimedWait } from './calls/timed-waits.ts';

/** The default modification time of a command's input files, in seconds since 1970: 2020-01-01 UTC. */
export const FILE_TIME = 1_577_836_800;

/** The `WorkFile.time` of a stand-in, which is an empty file with the name of one that a capture has not sent. */
export const STAND_IN_TIME = 31_622_399e6;

export function isStandIn({ size, mtimeMs }: { readonly size: number; readonly mtimeMs: number }): boolean {
  return size === 0 && hasTime(mtimeMs, STAND_IN_TIME);
}

/** A `WorkFile.time` as `utimes` takes it. */
export function secondsOf(time = FILE_TIME * 1e6): number {
  return time / 1e6;
}

/** Whether a file still has this `WorkFile.time`. Some file systems keep only whole seconds. */
export function hasTime(mtimeMs: number, time = FILE_TIME * 1e6): boolean {
  return Math.abs(mtimeMs * 1000 - time) < 2 || mtimeMs === Math.floor(time / 1e6) * 1000;
}

/** Where `program`, `checkpointFolder` and `homeFolder` of `TreeOptions` are inside a Linux sandbox. */
export const PROGRAM_PATH = '/corpgrid/program';
export const CHECKPOINT_PATH = '/corpgrid/checkpoint';
export const HOME_PATH = '/corpgrid/home';

/** Where a Linux sandbox has those of `GpuAccess.libraries` that are not among the system's. */
export const GPU_LIBRARY_PATH = '/run/gpu/lib';
/** Where an image sees the programs of the GPU driver. */
export const GPU_PROGRAM_PATH = '/run/gpu/bin';

/** The port on a Linux sandbox's own 127.0.0.1 that ends in the agent. */
export const NETWORK_PORT = 3128;

/** Where a Linux sandbox has `TreeOptions.sharedFolders`. */
export const SHARED_FOLDERS_PATH = '/data';

/** The files that a Linux sandbox mounts in /etc. The tree of an image must have a regular file for each. */
export const GENERATED_ETC = ['passwd', 'group', 'hosts', 'nsswitch.conf'] as const;
/** The tree of an image must not have this file in /etc. */
export const LOADER_PRELOAD_FILE = 'ld.so.preload';

/** A tree on the agent's disk that every user may read. A sandbox mounts it read-only, or lets commands read it where it is. */
export interface EnvironmentTree {
  readonly folder: string;
  readonly layout: EnvironmentLayout;
  /** The folder above it that has all hard links to its files, and only files of its tenant. */
  readonly store?: string;
}

/** What a sandboxed program needs to use GPUs, besides the system's libraries and its GPU services, such as Metal's compiler. */
export interface GpuAccess {
  /** Device files. Empty on systems that have none for GPUs, where a program selects its GPU by `environment` or by name. */
  readonly devices: readonly string[];
  /** Files of the GPU driver and of its compiler that the program must be able to load. They may be outside the system's folders. */
  readonly libraries?: readonly string[];
  /** Programs of the GPU driver, which an image lacks. */
  readonly programs?: readonly string[];
  /** Under WSL: the folder from which the libraries load the Windows driver, by its absolute path. */
  readonly driverStore?: string | undefined;
  readonly environment: Readonly<Record<string, string>>;
}

/** One entry of the working directory. A list of them names every folder before its contents. */
export type WorkEntry =
  | { readonly kind: 'folder'; readonly path: string; readonly mode: number; readonly time?: number | undefined }
  | { readonly kind: 'link'; readonly path: string; readonly target: string; readonly time?: number | undefined }
  | WorkFile;

/** A regular file with the contents of `path` below the agent's folder `layer`. */
export interface WorkFile {
  readonly kind: 'file';
  readonly path: string;
  readonly layer: string;
  /** Only in `TreeCommand.entries` of bubblewrap: its path below `layer`, if that is another. */
  readonly source?: string | undefined;
  /** The permission bits. */
  readonly mode: number;
  /** The modification time in microseconds since 1970. Default: `FILE_TIME`. */
  readonly time?: number | undefined;
}

/** A folder of the agent at a path below /corpgrid. A writable one counts as scratch space, and is not reset between commands. */
export interface Bind {
  readonly source: string;
  readonly target: string;
  readonly isWritable?: boolean;
}

/** The settings in /etc that are unchanged from their package. */
export interface SettingsView {
  /** A folder of the agent that can take the place of /etc. */
  readonly copy: string;
  readonly files: readonly string[];
  /** The folders that contain nothing but `files`. */
  readonly folders: readonly string[];
}

/** A file or folder of a layer that commands may also read at a path above their working directory. */
export interface OuterTree {
  readonly layer: { readonly folder: string };
  /** The tree's path in the layer. */
  readonly place: string;
  /** The path from the working directory, such as `../data`. */
  readonly relative: string;
  /** The entry at `place`, and those below it. */
  readonly entries: readonly WorkEntry[];
}

/** The files of a captured job that are outside its working directory. */
export interface CapturedFiles {
  /** The folders of the agent whose union stands for the root. Later ones take precedence. */
  readonly folders: readonly string[];
  /** By their paths from the root. */
  readonly entries: ReadonlyMap<string, WorkEntry>;
  /** The machine has no overlays. Otherwise the files must be prepared like those of `TreeOptions.overlay`. */
  readonly isCopied: boolean;
}

/** Commands see this machine's own files, and cannot change them. It needs `Sandbox.overlays` and `TreeOptions.isWatched`. */
export interface Trial {
  /** Called before the first use of a file, with its real path. A refused file seems not to exist. */
  readonly allows: (path: string) => boolean;
  /** Called with the other uses that calls/capture.pl finds. */
  readonly onUse: (kind: string, path: string) => void;
  /** The sandbox prefers these entries of a crowded folder that has a mount, and makes those that are folders writable. */
  readonly wanted: readonly string[];
  /** Called with each entry that it does not show. */
  readonly onHidden: (location: string) => void;
}

export interface TreeOptions {
  readonly scheduler: Pick<Scheduler, 'after'>;
  /** The sandbox keeps its files in a new folder below this one. */
  readonly parentFolder: string;
  /** The memory limit of all processes and /dev/shm together. */
  readonly memoryBytes: number;
  /**
   * Only for a session under bubblewrap: the part of `memoryBytes` that it has reserved. Its caller enforces the limit with `killLargest`,
   * so the sandbox reports no excess, and a cgroup kills single processes.
   */
  readonly reservedBytes?: number | undefined;
  /** The number of CPUs that commands are told of on Linux. It is not enforced. Default: all. */
  readonly cores?: number | undefined;
  /** On Linux, `sched_getaffinity` reports `cores` too, and `sched_setaffinity` has no effect. */
  readonly exactCores?: boolean | undefined;
  /** In a sandbox with its own process ids, they start at a random number instead of 2. Other sandboxes have the machine's ids. */
  readonly randomIds?: boolean | undefined;
  /** Where the machine can do so, the sandbox calls `TreeCommand.observed`. */
  readonly isWatched?: boolean | undefined;
  /** With `isWatched`, on Linux unless `Sandbox.cannotWatch`: the sandbox refuses stand-ins, and observes as calls/capture.pl does. */
  readonly isChecked?: boolean | undefined;
  /** Processes and threads together. The kernel refuses to start more than one beyond this number. */
  readonly tasks: number;
  /** What the working directory of every command starts with. */
  readonly entries: readonly WorkEntry[];
  /**
   * In place of `entries`: folders whose union every working directory starts with, without a copy. Later ones take precedence. Their files
   * keep their times and modes, and must belong to `Overlays.owner`. Only with `Sandbox.overlays`.
   */
  readonly overlay?: readonly string[] | undefined;
  /** With `Sandbox.overlays`, their layers must be prepared like those of `overlay`. */
  readonly outer?: readonly OuterTree[] | undefined;
  /** Only with bubblewrap: links of the root itself, and folders from the root, in which `TreeCommand.entries` may be outside the working directory. */
  readonly tops?: readonly WorkEntry[] | undefined;
  /** An executable that the sandbox provides at `PROGRAM_PATH`. Only on Linux. */
  readonly program?: string | undefined;
  /** Further files of the machine that commands may read, at their own paths. Not under bubblewrap. */
  readonly reads?: readonly string[] | undefined;
  /** A folder that commands may write to, and that is not reset between them. */
  readonly checkpointFolder?: string | undefined;
  /** Only with bubblewrap: another such folder, which is the user's home. */
  readonly homeFolder?: string | undefined;
  readonly gpus?: GpuAccess | undefined;
  /** Not on Windows. See `Sandbox.bindsInPlace`. */
  readonly binds?: readonly Bind[] | undefined;
  /** The sandbox runs only one command, which gets a `WorkerChannel`. */
  readonly hasChannel?: boolean | undefined;
  /** Under bubblewrap, for a worker: each is mounted if its target is free. No step of its place may be a file or a link. */
  readonly clientPaths?: readonly ClientPath[] | undefined;
  /** Opens `NETWORK_PORT`. Without bubblewrap it is only for builds (loopback-proxy.ts). */
  readonly hasNetwork?: boolean | undefined;
  /** With a network: the canonical patterns of the hosts to which a program may connect without the proxy's protocol. */
  readonly hosts?: readonly string[] | undefined;
  /** Folders of the machine, which are mounted read-only under their names. Only on Linux. */
  readonly sharedFolders?: readonly { readonly name: string; readonly path: string }[] | undefined;
  /** Only on Linux, and not in an image. */
  readonly settings?: SettingsView | undefined;
  /** Further folders of the machine's software, which are read-only and may have any path. Only on Linux, and not in an image. */
  readonly software?: readonly Bind[] | undefined;
  /** Under bubblewrap, commands start as this user's do. Where a path cannot be mounted, they get /work or the home /tmp instead. */
  readonly user?: Capture | undefined;
  /**
   * Replaces the system's files and /work with those of a user. With `user`, it only adds files outside the system folders. The sandbox
   * then runs one command. It needs the layout `root`.
   */
  readonly root?: (Capture & { readonly files: CapturedFiles | Trial }) | undefined;
  /** Only with one of `Sandbox.layouts`. */
  readonly environment?: EnvironmentTree | undefined;
}

/** Whether an image or a user's root replaces the machine's system folders. */
export function bringsSystem({ environment, root, user }: Pick<TreeOptions, 'environment' | 'root' | 'user'>): boolean {
  return environment?.layout === 'root' || (root !== undefined && user === undefined);
}

/** Where the connections of a command end. Closing a socket ends everything that it asked for. */
export interface SandboxProxy {
  /** Takes a connection to `NETWORK_PORT`. */
  accept(this: void, socket: Socket): void;
  /**
   * Takes a connection that a program made to `host:port` itself. Resolves when all of the program's bytes are passed on, or never can be.
   */
  acceptDirect(socket: Socket, target: string): Promise<void>;
  /** Adds a line to the command's log. */
  note(text: string): void;
}

/**
 * An observation of contract/agent/watch-record.ts, with the absolute path that the command used. Each record ends with the kind
 * `seconds`, whose subject is the time that watching took.
 * The kind `unread` names a file in /tmp or a hidden folder that was last opened only for writing. It stays on the machine.
 */
export interface Observed {
  readonly kind: string;
  readonly subject: string;
  readonly detail: string;
}

/** What the sandbox must know to check a command (calls/checks.pl). Paths are those of the sandbox. */
export interface CommandChecks {
  /** A Perl pattern for the folders that are the machine's or the environment's, or ''. Only searches in them are observed. */
  readonly system: string;
  /** The home folder and the folder around the user's project are no system folders, wherever they are. */
  readonly home: string;
  readonly project: string;
  /** The shard's own file or folder, or ''. */
  readonly ownPath: string;
  /** As in `CaptureIndex`. */
  readonly attributes: readonly (readonly [path: string, size: number, modifiedMs: number, mode: number])[];
  readonly changeTimes: readonly (readonly [path: string, seconds: number, nanoseconds: number, modifiedMs: number])[];
  /** As in `Capture`. */
  readonly hasUnsentInput: boolean;
  readonly inputType: '' | 'pipe' | 'file' | 'terminal';
  readonly inputBytes: number;
  readonly hasTerminal: boolean;
}

export interface TreeCommand {
  /**
   * Neither the arguments nor the environment may contain NUL. On Linux, an empty command keeps the last one's files, and waits to be
   * killed.
   */
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** A folder of the sandbox's image to start in. If there is none at this path, the command starts in the working directory. */
  readonly cwd?: string | undefined;
  /** Added to the working directory for this command alone. Its files are copied. */
  readonly entries: readonly WorkEntry[];
  /** Only with bubblewrap: paths that are then removed from the working directory, with the contents of a folder first. */
  readonly deleted?: readonly string[] | undefined;
  readonly stdinPath: string;
  /** An existing file on the file system of `parentFolder`. Only with `TreeOptions.program`. Left out: stdout is a pipe to `output`. */
  readonly stdoutPath?: string | undefined;
  readonly maxFileBytes: number;
  /** The working directory is ready and the program is about to start. */
  readonly started: () => void;
  /** The command has renamed a folder of an overlay that a process has open, and that process now sees an empty folder. */
  readonly onStaleFolder?: (() => void) | undefined;
  /** Takes the command's record before its end, and before `WorkerChannel.drainOutput` resolves. */
  readonly observed?: ((observed: Observed) => void) | undefined;
  /** Present with `TreeOptions.isChecked`. */
  readonly checks?: CommandChecks | undefined;
  /** Takes the command's connections. They are destroyed when it ends. Left out: they are refused. */
  readonly proxy?: SandboxProxy | undefined;
  /** No more output is delivered until a returned promise has resolved. It must not reject. */
  readonly output: (stream: LogStream, bytes: Uint8Array) => Promise<void> | undefined;
  /** Called with the main process's exit code if other processes outlive it. They are killed when the promise resolves. */
  readonly outlived?: ((code: number | null) => Promise<void> | undefined) | undefined;
}

/** Resolves when the processes that outlive the main one are to be killed: after a second, unless the command decides. */
export function graceOf({ outlived }: TreeCommand, code: number | null): Promise<void> {
  return outlived?.(code) ?? sleep(1000, undefined, { ref: false });
}

/** What the processes of a command are doing, as far as the system tells. */
export interface Activity {
  /** A thread is running, or waits only for a core or a disk. */
  readonly isRunning: boolean;
  /** A counter, of which only differences have a meaning. */
  readonly cpuSeconds?: number | undefined;
  /** The ids of the processes that are running. Only on Linux. */
  readonly running?: readonly number[];
  readonly waits?: readonly ((TimedWait & { readonly pid: number }) | undefined)[];
}

/** The main process has ended, and no other process is left. */
export interface CommandExit {
  readonly kind: 'exit';
  /** Exactly one of the two is null. */
  readonly code: number | null;
  readonly signal: string | null;
  /** Why the program could not be executed, such as `ENOENT`. */
  readonly startError: string | null;
  /** The peak memory of the largest single process; on Windows of all together, and 0 on macOS. */
  readonly maxResidentBytes: number;
  /** Processes that outlived the main process and were killed. */
  readonly leftovers: number;
}

/** The sandbox itself failed or was killed. A command cannot cause this, except by exceeding the memory limit of a cgroup. */
export interface SandboxLost {
  readonly kind: 'lost';
  readonly reason: string;
}

export type CommandEnd = (CommandExit | SandboxLost) & {
  /** A limit that the command is known to have exceeded. */
  readonly exceeded: 'memory' | 'tasks' | null;
};

export interface TreeUsage extends Readonly<Omit<ResourceSample, 'cores'>> {
  /** A counter of CPU time, of which only differences have a meaning. Only on Linux. */
  readonly cpuSeconds?: number;
  readonly exceeded: 'memory' | 'tasks' | null;
}

/** A file that a process of the tree has open. */
export interface OpenFile {
  /** Only on Linux. */
  readonly pid?: number;
  /** The path as the process sees it. */
  readonly path: string;
  readonly isWritable: boolean;
  /** The disk space of a deleted file, which no listing shows. Zero for other files and for further descriptors of the same file. */
  readonly deletedBytes: number;
}

/**
 * Connects the agent with a running command, which reads from descriptor 3 and writes to descriptor 4. Errors of the streams are ignored.
 */
export interface WorkerChannel {
  readonly requests: Writable;
  /** The stream ends or is destroyed when no process of the command is left. */
  readonly replies: Readable;
  /**
   * Lets the command read these files of the agent, by name, in place of the earlier ones. Resolves to their folder as the command sees it.
   */
  readonly provide: (files: ReadonlyMap<string, string>) => Promise<string>;
  /** Resolves when `TreeCommand.output` has what the command wrote before, or the command has ended. */
  drainOutput(): Promise<void>;
}

/** Where the agent can read what a command sees. */
export interface TreeFiles {
  readonly workdir: string;
  readonly tmp: string;
  /** The further folders that the command may write to, and that are discarded after its success. */
  readonly others?: readonly string[];
  /** The paths at which the command sees `workdir`. Default: /work and `workdir` itself. */
  readonly seenAs?: readonly string[] | undefined;
  /** With `TreeOptions.root` or `user`: the folder that has what the command wrote outside `workdir`, at its absolute path. */
  readonly outside?: string | undefined;
  /**
   * With an overlay: the one of `ProcessTree.scratchFolders` that has an entry for each path that the command created, changed or deleted.
   */
  readonly changes?: string | undefined;
  /** When the command's inputs were complete, by the clock of change times. A file with an earlier one has not been written to since. */
  readonly readyMs?: number | undefined;
  /**
   * The folder from which the files that a command wrote to `workdir` may be moved away after its exit. Only a sandbox with a PID namespace
   * has it, because there no process can survive and keep a file open.
   */
  readonly movable?: string | undefined;
}

/**
 * A sandbox that runs one command at a time, each as a tree of processes. Every command gets a new process, a working directory with only
 * its entries, and an empty /tmp, /dev/shm and home folder.
 */
export interface ProcessTree {
  /** The entries of `TreeOptions.outer` for whose paths this sandbox has no room. */
  readonly unplaced?: readonly OuterTree[];
  /** Whether the sandbox has this entry of the root among its `TreeOptions.tops`, or can create a deeper entry at this absolute path. */
  readonly hasRoomFor?: (location: string) => boolean;
  /** Why the process ids start at 2 in spite of `TreeOptions.randomIds`. */
  readonly idsProblem?: string | undefined;
  /** The folders on the agent's disk that a command can write to. */
  readonly scratchFolders: readonly string[];
  /** The variables that a command needs on this system, such as PATH and its temporary folder. */
  readonly environment: Readonly<Record<string, string>>;
  /** On systems without mounts: where a command finds what Linux has at /work and ENVIRONMENT_PATH. */
  readonly places?: { readonly work: string; readonly environment: string } | undefined;
  /** `TreeOptions.checkpointFolder` as a command sees it. */
  readonly checkpointPath: string;
  /** False once the sandbox is closed, lost, or holds state that cannot be reset. */
  readonly isReusable: boolean;
  /** With `TreeOptions.hasChannel`, at the latest when the command has started. */
  readonly channel: WorkerChannel | undefined;
  /** Rejects only if the command's files cannot be handed over. */
  run(command: TreeCommand): Promise<CommandEnd>;
  /** The files of the running or the last command. */
  files(): TreeFiles;
  /**
   * Starts a command beside the running one, with the same folder, variables and confinement, and prevents the sandbox's reuse. Only under
   * bubblewrap.
   */
  enter?(command: ExecCommand): ExecChannel;
  /** Connects to the sandbox's loopback; null if no command runs. Like `enter`, it prevents the sandbox's reuse. */
  loopback?(): SandboxLoopback | null;
  /** Whether this port of the loopback is forwarded to the job's proxy. */
  isProxyPort?(port: number): boolean;
  readonly isEntered?: boolean;
  /**
   * Measures the running command, and lowers the priority of any session that it has started.
   *
   * @param exactAbove up to this many bytes, shared pages may count several times. Default: the reservation, or else the limit
   */
  sample(withCpu?: boolean, exactAbove?: number): Promise<TreeUsage>;
  /** Kills the largest process of the last sample with `exactAbove`, and returns its name; undefined if it was killed before. */
  killLargest?(): string | undefined;
  /** How many processes of the sandbox's cgroup the kernel has killed for lack of memory. */
  readonly oomKills?: (() => number) | undefined;
  activity(): Promise<Activity>;
  openFiles(): Promise<readonly OpenFile[]>;
  /** Sends the signal to the processes that have a handler for it, and returns their number. */
  signalHandlers(signal: NodeJS.Signals): Promise<number>;
  /** Takes full effect at the next `sample`. Only Linux can undo a lower priority without privileges, for sessions and cgroups. */
  setLowestPriority?(isLowest: boolean): void;
  /** Lets a checked command's `TreeCommand.observed` get what is known so far, and then the kind `peeked`. */
  peek?(): void;
  /** Suspends the running command until `thaw` or its end. Does nothing before it has started. */
  freeze(): void;
  /** After `freeze`: whether no process can run any more. */
  isFrozen(): Promise<boolean>;
  /** Moves a frozen command's memory to swap, until `thaw`. Resolves to the bytes that stay resident. Needs a cgroup. Never rejects. */
  readonly pageOut?: (() => Promise<number>) | undefined;
  thaw(): void;
  /** Ends the running command, also if it is frozen. */
  kill(): void;
  /** Kills all processes and removes the sandbox's files. Never rejects. */
  close(): Promise<void>;
}

export interface SandboxLoopback {
  /** True once the command has ended. */
  readonly hasEnded: boolean;
  /** Resolves to null if nothing listens on the port. */
  connect(port: number): Promise<Socket | null>;
}
