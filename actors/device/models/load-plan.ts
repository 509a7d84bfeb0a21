import type { Capabilities } from '#contract/agent/agent-link.ts';
import { DEFAULT_SEQUENCES, sequenceCounts } from '#contract/gguf/default-context.ts';
import type { LoadPlan } from '#contract/inference/model-settings.ts';

import type { LoadOrder } from '../device.protocol.ts';
import type { MemoryGrant, LoadNeed } from './load-choices.ts';

export interface PlannedLoad {
  readonly need: LoadNeed;
  /** What the agent is told once the ledger has granted memory. */
  readonly planFor: (grant: Omit<MemoryGrant, 'bytesByPool'>) => LoadPlan;
}

/** Computes the memory that an order to load a model needs on a device. */
export function planLoad(
  { needsBytes, layers, largeBatches, sizing, isOnnx }: Pick<LoadOrder, 'needsBytes' | 'layers' | 'largeBatches' | 'sizing' | 'isOnnx'>,
  { sequences: own = DEFAULT_SEQUENCES }: Pick<Capabilities, 'sequences'>,
): PlannedLoad {
  const { kvCache = 'f16', sequences: fixed = null, cacheBytes = 0, sequenceBytes = 0, checkpointBytes = 0 } = sizing ?? {};
  const bytesWith = (sequences: number): number => needsBytes - cacheBytes + sequences * sequenceBytes;
  const wanted = fixed ?? own;
  const fewer = fixed === null && sequenceBytes > 0 ? sequenceCounts(own).slice(1) : [];
  return {
    need: {
      bytes: bytesWith(wanted),
      layers,
      fewer: fewer.map((sequences) => ({ sequences, bytes: bytesWith(sequences) })),
      mayOffload: true,
      largeBatches,
      ...(isOnnx && { isCpuOnly: true }),
      mainBytesWith: (sequences = wanted) => sequences * checkpointBytes,
    },
    planFor: ({ sequences = wanted, gpuBytes, batchSize }) => ({
      kvCache,
      isFixed: fixed !== null,
      ...(sizing === undefined ? {} : { sequences }),
      ...(gpuBytes === undefined ? {} : { gpuBytes }),
      ...(batchSize === undefined ? {} : { batchSize }),
    }),
  };
}
