import type { GpuAccess, Sandbox } from '#agent/sandbox/sandbox.ts';
import type { KernelLaunch } from '#contract/jobs/gpu-kernel.ts';
import type { Limits } from '#contract/jobs/job-spec.ts';
import type { RunnableKind } from '#contract/jobs/requirements.ts';
import type { Host } from '#runtime/actor/host.ts';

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
   * failures. Never rejects. When the promise resolves, no process of the attempt is left.
   */
  run(request: DriverRequest): Promise<DriverResult>;
}

export type Fingerprint =
  | { readonly state: 'healthy' }
  /** `undetected`: the machine lacks something that the driver needs. `unhealthy`: it has everything, but the trial run failed. */
  | { readonly state: 'undetected' | 'unhealthy'; readonly reason: string };

/** The clock and the timers that enforce an attempt's time limit. */
export type DriverHost = Pick<Host, 'clock' | 'scheduler'>;

/** Where attempts run. */
export interface Place {
  readonly host: DriverHost;
  readonly sandbox: Sandbox;
}

/** What a driver is created with. */
export interface DriverContext extends Place {
  /** Null if jobs may not use the GPUs. */
  readonly gpus: GpuAccess | null;
  /** An existing folder for the files of a trial run. */
  readonly trialFolder: string;
}

/** Runs an attempt of any kind, with the guarantees of `Driver.run`. */
export interface JobRunner {
  run(request: DriverRequest & { kind: RunnableKind }): Promise<DriverResult>;
}

/** One attempt. All paths are absolute; the caller owns the files. */
export interface DriverRequest {
  /** The module or the program. */
  modulePath: string;
  /** The arguments after the program's name. */
  args: string[];
  /** The file whose bytes are the standard input. */
  inputPath: string;
  /** The file to create for the standard output. It must not exist yet, and does not exist after a failure. */
  outputPath: string;
  limits: Limits;
  /** How a kernel is launched. */
  kernel?: KernelLaunch | undefined;
  /** Ends the attempt at once. */
  signal: AbortSignal;
  checkpoints?: DriverCheckpoints;
  /** Called when the process has started, with a handle that suspends and resumes it. */
  started?: (running: RunningProcess) => void;
}

/** Time spent suspended counts neither toward the time limit nor in `seconds`. */
export interface RunningProcess {
  pause(): void;
  resume(): void;
}

/** Checkpoints of an attempt, for a module that can make them. */
export interface DriverCheckpoints {
  everyMs: number;
  /** An empty folder for them; the caller owns it. */
  folder: string;
  /** Written into each checkpoint, and must match those of a restored one: 64 hex digits each. */
  module: string;
  inputDigest: string;
  /** The checkpoint file to resume from. It is refused unless it belongs to this module and this input. */
  from?: string;
  /** Called when the process has started, with a function that requests a checkpoint at once. */
  started?: (makeOne: () => void) => void;
  /** Called for each checkpoint that is complete in the folder. The previous one is not written to again. */
  made: (file: string, steps: number) => void;
}

export type DriverResult =
  /** `seconds`: wall time in which the attempt ran; `size`: bytes of the output. */
  | { ok: true; seconds: number; size: number }
  /** `reason` is shown to users and has at most 2000 characters. */
  | {
      ok: false;
      reason: string;
      /** The checkpoint was invalid, and nothing ran. */
      checkpointRefused?: boolean | undefined;
      /** A fault of the machine, not of the job or its checkpoint: the process could not start, the disk is full, or it was killed from outside. */
      machineFailed?: boolean | undefined;
    };
