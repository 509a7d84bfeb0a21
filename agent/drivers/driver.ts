import type { Stats } from 'node:fs';

import type { BulkWork } from '#agent/bulk/bulk-work.ts';
import type { BuildCache } from '#agent/bundle/build-cache.ts';
import type { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import type { ProxyOptions } from '#agent/network/proxy.ts';
import type { MachineGpus } from '#agent/sandbox/gpu-access.ts';
import type { EnvironmentTree, ProcessTree, TreeFiles, TreeOptions, TreeUsage, Trial } from '#agent/sandbox/process-tree.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import type { AccessOrder } from '#contract/agent/access-order.ts';
import type { GpuGrant } from '#contract/agent/agent-link.ts';
import type { LogStream, PartialUsage, ShardWarning } from '#contract/agent/attempt-report.ts';
import type { InputLinks } from '#contract/data/input-links.ts';
import type { BuildOrder } from '#contract/environments/environment-request.ts';
import type { WatchRecord } from '#contract/agent/watch-record.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { KernelLaunch } from '#contract/jobs/kernels/gpu-kernel.ts';
import type { Limits } from '#contract/jobs/spec/limits.ts';
import type { CheckpointSignal } from '#contract/jobs/process-fields.ts';
import type { RunnableKind } from '#contract/jobs/requirements.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Description } from '#runtime/environments/manifest.ts';
import type { Entry } from '#runtime/files/file-entry.ts';

/**
 * Runs the attempts of one kind of job. A driver is one folder beside this file and one line in `registry.ts`.
 * `tests/contract/drivers.test.ts` checks every registered driver against the guarantees stated here.
 */
export interface Driver {
  readonly kind: RunnableKind;
  /** Finds out whether the driver works on this machine, by a trial run if necessary. */
  fingerprint(): Promise<Fingerprint>;
  /**
   * Runs one attempt. The output is either complete or absent: an exceeded limit, a trap, a non-zero exit code and a crash are all
   * failures. Never rejects. When the promise resolves, no process of the attempt is left, except a worker kept in a `WorkerSeat`.
   */
  run(request: PreparedAttempt): Promise<DriverResult>;
  /** Ends the idle ("warm") sandboxes and runners that the driver keeps for reuse, and keeps none from now on. Never rejects. */
  close?(): Promise<void>;
  /** Ends the sandboxes and runners that are idle now, and so removes their jobs' data. Those of later attempts may be kept again. */
  closeIdle?(): Promise<void>;
}

export type Fingerprint =
  /** `features`: the link features that the agent advertises for the driver. */
  | { readonly state: 'healthy'; readonly features?: readonly string[] }
  /** `undetected`: the machine lacks something that the driver needs. `unhealthy`: it has everything, but the trial run failed. */
  | { readonly state: 'undetected' | 'unhealthy'; readonly reason: string };

/** The clock and the timers that enforce an attempt's time limit. */
export type DriverHost = Pick<Host, 'clock' | 'scheduler'>;

/** Where attempts run. */
export interface DriverSetup {
  readonly host: DriverHost;
  readonly sandbox: Sandbox;
}

/** What a driver is created with. */
export interface DriverContext extends DriverSetup {
  /** Null if jobs may not use the GPUs. */
  readonly gpus: MachineGpus | null;
  /** The folder that stands for `/` when sensors are read. */
  readonly systemRoot?: string | undefined;
  /** The machine's owner allows CUDA and Metal kernels. */
  readonly nativeKernels?: boolean | undefined;
  /** An existing private folder for trial runs and sandboxes, on the same file system as the files of attempts. */
  readonly trialFolder: string;
  /** A path in a private folder, for the copy of the packaged settings in /etc. Left out: commands do not see them. */
  readonly settingsFolder?: string | undefined;
  /** Lists the folders that the machine's owner exposes. */
  readonly listSoftware?: (() => Promise<TreeOptions['software']>) | undefined;
  /** Receives the reason why overlay mounts fail on this machine, so that large inputs are copied instead. */
  readonly onCopying?: ((problem: string) => void) | undefined;
  /** Whether a command that has written this much must end, so that the machine keeps to its disk limit. */
  readonly isOverDiskLimit?: ((writtenBytes: number) => boolean) | undefined;
}

/** Runs an attempt of any kind, with the guarantees of `Driver.run`. */
export interface JobRunner {
  run(request: PreparedAttempt & { kind: RunnableKind; access?: AccessOrder | undefined }): Promise<DriverResult>;
}

/** One attempt. All paths are absolute; the caller owns the files. */
export interface PreparedAttempt {
  /** Limits the bandwidth of the attempt's network connections. */
  readonly bulk?: BulkWork | undefined;
  readonly buildCache?: BuildCache | undefined;
  /** The id of the job. A driver may keep a sandbox or a runner warm for further attempts of the same job, and for no other job. */
  job?: string | undefined;
  /** The module or the program. Empty if `process.argv` is given. */
  modulePath: string;
  /** Changes when the module, the environment or a shared layer was fetched again. What is kept warm must then not be reused. */
  filesVersion?: string;
  /** A worker's reply to a call is sent only if this resolves to true. */
  areFilesIntact?: () => Promise<boolean>;
  /** The arguments after the program's name. */
  args: string[];
  /** The file whose bytes are the standard input. */
  inputPath: string;
  /**
   * In place of `inputPath`, for a WASM module without checkpoints, and for a command without stdin or `collect`. An output of at most
   * INLINE_LIMIT bytes is then returned in `bytes`, and has no file.
   */
  input?: Uint8Array | undefined;
  /** The file to create for the standard output. It must not exist yet, and does not exist after a failure. */
  outputPath: string;
  /** The file to create for an attachment that is not returned in its `bytes`. Present if the command has `outputs` or `changes`. */
  attachmentPath?: string | undefined;
  limits: Limits;
  /** How a kernel is launched. */
  kernel?: KernelLaunch | undefined;
  /** The GPUs that placement reserved. Left out: an attempt that uses GPUs sees all of them. */
  gpus?: readonly GpuGrant[] | undefined;
  /** How a program runs. Left out: the module runs with an empty working directory and the default environment. */
  process?: PreparedProcess | undefined;
  /** Receives what the attempt writes to stdout and stderr, within 250 ms and before `run` resolves, also if the attempt fails. */
  log?: ((stream: LogStream, bytes: Uint8Array) => void) | undefined;
  /** Receives what is known about a failure besides its reason, before `run` resolves. A later call adds to an earlier one. */
  explain?: ((facts: Partial<ShardFailure>) => void) | undefined;
  /** Ends the attempt at once. */
  signal: AbortSignal;
  checkpoints?: DriverCheckpoints;
  /** Called when the process has started, with a handle that suspends and resumes it. */
  started?: (running: RunningProcess) => void;
}

/** An installed environment. Its folder is never reused for another tree. */
export type Environment = EnvironmentTree & Description & { readonly snapshot?: FileSnapshot };

/** A shard's own files at their real paths, with the links that lead to them. */
export interface OwnLinks {
  /** The files, links and folders, from the root. It describes them, and is no folder on the disk. */
  readonly layer: Layer;
  /** By the path of each link that leads out of the working directory: where it ends. What a command writes there is its output. */
  readonly outerTargets: ReadonlyMap<string, string>;
  /** The real path of an absolute one. */
  readonly realOf: (location: string) => string | undefined;
}

/** A file that a command has written outside its working directory. */
export interface LeftFile {
  /** Its absolute path for the command, and for the agent. */
  readonly seenAs: string;
  readonly location: string;
  readonly stats: Stats;
}

export interface LeftFiles extends TreeFiles {
  /** Finds the further files of the result. `refuse` fails the attempt for one of them. */
  readonly leftovers?: ((refuse: (name: string, problem: string, fix: string) => void) => Promise<LeftFile[]>) | undefined;
  /** Present if the sandbox has created the `links` of the process. */
  readonly linked?: OwnLinks | undefined;
}

export interface PreparedProcess {
  /** The command, in place of the module and `args`. A program name without a slash is looked up in the sandbox's PATH. */
  readonly argv?: readonly string[] | undefined;
  /** Added to the default environment, which it overrides. */
  readonly env: Readonly<Record<string, string>>;
  readonly environment?: Environment | undefined;
  /** The working directory starts as the union of these trees. A later one takes precedence. */
  readonly layers: readonly Layer[];
  /** Those that lead to the files of the attempt's own layer. */
  readonly links?: InputLinks | undefined;
  readonly okExitCodes: readonly number[];
  /** The cores and the number of GPUs that placement reserved for the attempt. */
  readonly cores: number;
  readonly gpus: number;
  /**
   * Gives the program a proxy, whose variables belong in `env`, and which also takes direct connections to `hosts`. Left out: it has no
   * network.
   */
  readonly network?: (Omit<ProxyOptions, 'note'> & { readonly hosts?: readonly string[] }) | undefined;
  readonly binds?: TreeOptions['binds'];
  /** As in `Capture`. Only on Linux. */
  readonly settingFiles?: Layer | undefined;
  /** Builds this environment instead of running a command. The output is its archive. */
  readonly build?: BuildOrder | undefined;
  readonly sharedFolders?: TreeOptions['sharedFolders'];
  /** The command is a persistent worker. Its request lists the files of the attempt's own layers (`Layer.isOwn`) as `files`. */
  readonly worker?: PreparedWorker | undefined;
  readonly session?: PreparedSession | undefined;
  /** For a model server: its home folder, and how far its memory may exceed the limit. */
  readonly server?: { readonly home: string; readonly growth: MemoryGrowth | undefined };
  /** Values that are masked in the log and in the reason for a failure, but not in the result. */
  readonly secrets?: readonly string[] | undefined;
  /**
   * Writes the result to `outputPath` from the files that the program left; stdout is then the attachment. The driver calls it after a
   * successful exit, when no process of the attempt is left. It resolves to null, or to the reason why the attempt failed.
   */
  readonly collect?: ((files: LeftFiles, collecting: Collecting) => Promise<string | null>) | undefined;
  /** In place of `collect`: writes all changes to `attachmentPath`, if there are any. */
  readonly collectChanges?: PreparedProcess['collect'];
  /** Like `collect`, after a failure of the program or of its collection. Its outcome does not change that of the attempt. */
  readonly collectFailed?: ((files: LeftFiles, note: (text: string) => void) => Promise<void>) | undefined;
  /** Where `collectFailed` writes. If the files cannot be returned, the driver puts stdout there instead (`ShardFailure.keptStdout`). */
  readonly failedPath?: string | undefined;
  /** The patterns that `collect` takes. */
  readonly outputs?: readonly string[] | undefined;
  /** Receives what the user should know if the attempt succeeds. Left out: the driver does not look for results in /tmp. */
  readonly warn?: ((warning: ShardWarning) => void) | undefined;
  /**
   * Receives the record of the files and programs that a finished command used, with secrets masked, if the machine can trace them. Left
   * out: the command is not traced.
   */
  readonly record?: ((record: WatchRecord) => void) | undefined;
  /**
   * Receives the record of a checked command that is still running, after about two seconds and then whenever it has changed. Each replaces
   * the one before, and has only what the rest of the command cannot revoke.
   */
  readonly recordSoFar?: ((record: WatchRecord) => void) | undefined;
  /** For a captured job: the command sees this machine's own files instead of captured ones. It needs `record`. */
  readonly trial?: Trial | undefined;
  /** The result is compared with those of other machines, so even `sched_getaffinity` must report the job's cores. */
  readonly exactCores?: boolean | undefined;
  /** See `TreeOptions.randomIds`. */
  readonly randomIds?: boolean | undefined;
  /**
   * Opens the user's shell in a local run, with the sandbox's files, variables and network, but without the limits that the agent polls.
   * The driver calls it before it collects the outputs of a successful program, and after any failure. Never rejects.
   */
  readonly shell?: ((sandbox: Pick<ProcessTree, 'enter'>, hasFailed: boolean) => Promise<void>) | undefined;
}

/** What a collection of files tells its driver. */
export interface Collecting {
  /** Adds a line to the attempt's stderr. */
  readonly note: (text: string) => void;
  /** The files exceed the output limit, and need this many bytes. */
  readonly tooLarge: (bytes: number) => void;
  /** The former contents of a deleted or changed input may be in a file that is left out. Absent if no record would report that. */
  readonly discards?: (() => void) | undefined;
  readonly warn: (warning: ShardWarning) => void;
}

/** A command that a person works with. An end by its time limit, by idleness or by `RunningProcess.finish` is a success. */
export interface PreparedSession {
  readonly idleSeconds: number;
  /** A number that grows with each input of its user. */
  readonly inputs: () => number;
  readonly isConnected: () => boolean;
  /** Present unless the session's memory limit was given. */
  readonly growth?: MemoryGrowth | undefined;
  /** The time limit in seconds, if it was changed after the submission. */
  readonly changedTimeLimit?: () => number | undefined;
  /** Called regularly with whether other work may use the session's cores. */
  readonly lendCores?: (lends: boolean) => void;
  readonly workspace: SessionWorkspace;
}

/** The saved work of a session. Its restored files are the last of the process's layers. */
export interface SessionWorkspace {
  /** The agent's folder that becomes the program's home folder, if the session keeps one. */
  readonly home: string | undefined;
  readonly restoredHome: { readonly bytes: number; readonly files: number };
  /** See `TreeCommand.deleted`. */
  readonly deleted: readonly string[];
  /** Call it when the program has started. `warn` tells the user of conflicts, and of what is not saved. */
  start(files: TreeFiles, warn: (text: string) => void): CheckpointStore;
  /** Saves the files of the ended program. With `hasResult`, `collect` follows. Never rejects. */
  saveLast(files: TreeFiles, hasResult: boolean, signal: AbortSignal): Promise<void>;
}

/** How far a session may grow beyond the memory that it has reserved. */
export interface MemoryGrowth {
  /** The most that the machine could ever give. Programs see this as their limit. */
  readonly maxMiB: number;
  /** What the machine can give now, including the bytes that the session uses. */
  readonly availableBytes: (usedBytes: number) => number;
}

export interface PreparedWorker {
  readonly index: number;
  readonly values: Readonly<Record<string, string>>;
  readonly startSeconds: number;
  readonly seat: WorkerSeat;
  /** Called for a new worker: the environment and the shared layers must stay on the disk until it has closed. */
  readonly keepFiles?: ((until: Promise<void>) => void) | undefined;
  /** The attempt serves these calls instead of its input. */
  readonly calls?: LeasedCalls | undefined;
}

/** The calls of a leased worker, one at a time (contract/agent/lease-link.ts). */
export interface LeasedCalls {
  /** The worker is ready. Resolves to the input of its next call, or to null when the lease is over. */
  next(): Promise<Uint8Array | null>;
  reply(output: Uint8Array, seconds: number): void;
  /** The worker has ended. */
  close(): void;
}

/** Holds a worker between attempts of one job, which use it one at a time. The driver puts the worker here; the caller closes it. */
export interface WorkerSeat {
  worker: KeptWorker | null;
}

export interface KeptWorker {
  /** The worker waits for another shard. */
  readonly isIdle: boolean;
  readonly memoryBytes: number;
  /** Ends its processes and removes its sandbox. Never rejects. */
  close(): Promise<void>;
}

/**
 * A folder on the agent's disk that the attempt must not change. Its symbolic links stay inside it. The driver may make its files
 * readable to every user and set their owner and time, so it must be the agent's own copy, below a private folder.
 */
export interface Layer {
  readonly folder: string;
  /** What the folder contains, sorted by path. */
  readonly entries: readonly Entry[];
  /** Detects damage to the folder's files. The driver sets file times through it, so that they do not count as damage. */
  readonly snapshot?: FileSnapshot;
  /** The layer belongs to this attempt alone. Other layers are the same for all attempts of the job. */
  readonly isOwn: boolean;
  /** The layer is a folder of this one, with which it gets its times and modes. */
  readonly partOf?: Layer;
  /** The layer is one of the job's `inputs`. */
  readonly isInput?: boolean | undefined;
  /** The modification time of a file or folder, as in `WorkFile.time`. Attempts with the same times get the same function. */
  readonly timeOf?: ((path: string) => number | undefined) | undefined;
}

/** Time spent suspended counts neither toward the time limit nor in `seconds`. */
export interface RunningProcess {
  pause(): void;
  resume(): void;
  isPaused?(): boolean;
  /** For a command with checkpoints: takes one at the lowest priority. Resolves to what went wrong, if anything did. */
  readonly save?: (() => Promise<string | undefined>) | undefined;
  /** Ends the program of a session, also a paused one, so that its outputs become the result. */
  readonly finish?: () => void;
  /** Kills the program of a session with a workspace, which is then saved. False if it was ending anyway, and so has an outcome. */
  readonly evict?: () => boolean;
  /** Takes what a session sends to its user through a port or a shell. */
  readonly shown?: ((bytes: Uint8Array) => void) | undefined;
  /** Measures a command. Undefined once it has ended. */
  readonly sample?: () => Promise<TreeUsage | undefined>;
  /** The sandbox of a command; null after its end. */
  sandbox?(): Pick<ProcessTree, 'enter' | 'loopback' | 'isProxyPort' | 'pageOut'> | null;
}

/** How long a program may take to react to the checkpoint signal and finish writing. */
export const HANDLER_MS = 30_000;

/** Checkpoints of an attempt, for a kernel, or a module or a program that can make them. */
export interface DriverCheckpoints {
  everyMs: number;
  /** Asks a program to write its state. Without it the program writes its state when it chooses to. */
  signal?: CheckpointSignal | undefined;
  /** An empty folder for the checkpoints; the caller owns it. */
  folder: string;
  /**
   * The digests of the module and the input, 64 hex digits each. They are written into each checkpoint, and a restored checkpoint must
   * match them.
   */
  module: string;
  inputDigest: string;
  /** The checkpoint file to resume from. It is refused unless it belongs to this module and this input. */
  from?: string;
  /** Called when the process has started, with a function that requests a checkpoint at once. */
  started?: (makeOne: () => void) => void;
  /** Called for each checkpoint that is complete in the folder. The previous one is not written to again. */
  made: (file: string, steps: number) => unknown;
}

export interface CheckpointStore {
  /** The program's checkpoint directory. An interactive session has none, because its outputs are saved instead. */
  readonly directory?: string;
  /** A text that changes when a file changes, and is empty if there is none. The program may be running. */
  fingerprint(): Promise<string>;
  /**
   * Writes the next checkpoint. Returns null if the directory is empty or has the contents of the last checkpoint. No process of the program
   * may be able to run meanwhile. A workspace returns its own `upload`, during which the program may run again.
   *
   * @throws if the directory is too large or cannot be read
   */
  save(signal: AbortSignal): Promise<{ readonly file: string; readonly step: number } | { readonly upload: () => Promise<void> } | null>;
}

export type DriverResult = PartialUsage & DriverOutcome;

/** The second object of a result, which is never empty. It is in `bytes` (at most INLINE_LIMIT), or else at `attachmentPath`. */
export interface DriverAttachment {
  readonly size: number;
  readonly bytes?: Uint8Array | undefined;
}

type DriverOutcome =
  /** `seconds`: wall time in which the attempt ran; `size`: bytes of the output. */
  | { ok: true; seconds: number; size: number; bytes?: Uint8Array | undefined; attachment?: DriverAttachment | undefined }
  /** `reason` is shown to users and has at most 2000 characters. */
  | {
      ok: false;
      reason: string;
      seconds?: number | undefined;
      /** The checkpoint was invalid, and nothing ran. */
      checkpointRefused?: boolean | undefined;
      /**
       * A fault of the machine, not of the job or its checkpoint: the process could not start, the disk is full, or it was killed from
       * outside.
       */
      machineFailed?: boolean | undefined;
      /** The machine lacks a GPU library that the attempt needs. */
      notInstalled?: boolean | undefined;
      /** What the driver has passed to `explain`. A `JobRunner` adds it. */
      facts?: Partial<ShardFailure> | undefined;
    };
