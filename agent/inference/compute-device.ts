import type { ModelEngine } from '#contract/jobs/requirements.ts';

/** What computes a model: GPUs by one of the engine's binaries, or the processor. */
export interface ComputeDevice {
  readonly engine: ModelEngine | false;
  /** Their places in the capabilities of this machine. */
  readonly gpus: readonly number[];
  /** Variables that show the engine these GPUs and no others. */
  readonly visible: Readonly<Record<string, string>>;
}

export const PROCESSOR: ComputeDevice = { engine: false, gpus: [], visible: {} };
