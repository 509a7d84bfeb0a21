import type { Capabilities } from '#contract/agent/agent-link.ts';
import { featuresOfLevel } from '#contract/agent/protocol-level.ts';
import { LARGE_BATCHES, PLACEMENT_REPORTS } from '#contract/inference/inference-features.ts';
import { DEFAULT_SEQUENCES, sequenceCounts } from '#contract/gguf/default-context.ts';
import { LOAD_PLANS, type LoadPlan } from '#contract/inference/model-settings.ts';

import type { LoadOrder } from '../device.protocol.ts';
import type { MemoryGrant, LoadNeed } from './load-choices.ts';

export interface PlannedLoad {
  readonly need: LoadNeed;
  /** What the agent is told once the ledger has granted memory. Undefined for an agent that takes no plan. */
  readonly planFor: (grant: Omit<MemoryGrant, 'bytesByPool'>) => LoadPlan | undefined;
}

/**
 * Computes the memory that an order to load a model needs on a device. An agent of data format 1 ignores the model's settings: it loads its
 * own number of sequences with a 16-bit cache.
 */
export function planLoad(
  { needsBytes, layers, largeBatches, sizing, isOnnx }: Pick<LoadOrder, 'needsBytes' | 'layers' | 'largeBatches' | 'sizing' | 'isOnnx'>,
  { features = [], level, sequences: own = DEFAULT_SEQUENCES }: Pick<Capabilities, 'features' | 'level' | 'sequences'>,
): PlannedLoad {
  if (!features.includes(LOAD_PLANS)) {
    const bytes = sizing === undefined ? needsBytes : needsBytes - sizing.cacheBytes + own * sizing.f16SequenceBytes;
    return { need: { bytes, layers }, planFor: () => undefined };
  }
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
      ...(featuresOfLevel(level).includes(LARGE_BATCHES) && { largeBatches }),
      ...(isOnnx && { isCpuOnly: true }),
      mainBytesWith: (sequences = wanted) => sequences * checkpointBytes,
    },
    planFor: ({ sequences = wanted, gpuBytes, batchSize }) => ({
      kvCache,
      isFixed: fixed !== null,
      ...(featuresOfLevel(level).includes(PLACEMENT_REPORTS) && { reportsPlacement: true }),
      ...(sizing === undefined ? {} : { sequences }),
      ...(gpuBytes === undefined ? {} : { gpuBytes }),
      ...(batchSize === undefined ? {} : { batchSize }),
    }),
  };
}
