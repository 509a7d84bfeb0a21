import type { ModelEngine } from '#contract/jobs/requirements.ts';

import type { Offload } from './offload.ts';

/** What computes a model: GPUs by one of the engine's binaries, or the processor. */
export interface ComputeDevice {
  readonly engine: ModelEngine | false;
  /** Their places in the capabilities of this machine. */
  readonly gpus: readonly number[];
  /** Variables that show the engine these GPUs and no others. */
  readonly visible: Readonly<Record<string, string>>;
  /** Set if the GPUs hold only a part of the model. */
  readonly offload?: Offload | undefined;
}

export const PROCESSOR: ComputeDevice = { engine: false, gpus: [], visible: {} };
