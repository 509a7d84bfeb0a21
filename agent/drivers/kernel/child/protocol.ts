import type { KernelBackend } from '#contract/jobs/kernels/kernel-sources.ts';

import type { KernelProgram } from './device.ts';

/** What the agent and the kernel process send each other, as lines of JSON. */

/** The first line of the process's input. Each further line asks for a checkpoint. */
export interface KernelRequest {
  /** Starts each line that the process prints for the agent. It is random, because drivers and kernels print there too. */
  readonly marker: string;
  readonly backend: KernelBackend;
  /** The URL of the WebGPU package. */
  readonly webgpu: string;
  /** `limits.memoryMiB`, and the limit of the whole process without its buffers. */
  readonly memoryMiB: number;
  readonly processMiB: number;
  /** Left out: the process only lists the back end's devices. */
  readonly task?: KernelTask | undefined;
}

export interface KernelTask {
  readonly gpuName?: string | undefined;
  readonly program: KernelProgram;
  readonly steps: number;
  readonly inputPath: string;
  readonly outputPath: string;
  readonly outputBytes: number;
  readonly buffers: readonly { readonly name: string; readonly bytes: number }[];
  readonly checkpoints?: TaskCheckpoints | undefined;
}

export interface TaskCheckpoints {
  /** A checkpoint is the file in this folder that is named after its number of steps. */
  readonly folder: string;
  readonly everyMs: number;
  /** 64 hex digits that stand for the module, the input and the launch. */
  readonly identity: string;
  readonly from?: string | undefined;
}

/** The process prints any number of these events, and then a `Verdict`. */
export type KernelEvent =
  | { readonly log: string }
  /** Steps that are done. */
  | { readonly progress: number }
  | { readonly checkpoint: number }
  | { readonly devices: readonly string[] };
