import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { checkpointLimitsOf, ENGINE_BYTES, layerCacheBytes, memoryPartsOf, type ModelUse } from '#contract/gguf/memory-estimate.ts';

/** How a model that is too large for its GPUs is divided between them and main memory. */
export interface Offload {
  /** The number of final layers that are on the GPUs; the output layer counts as one. */
  readonly gpuLayers: number;
  /** The number of first layers whose experts stay in main memory. */
  readonly cpuExpertLayers: number;
  /** The model's estimated GPU memory and main memory with this split. */
  readonly gpuBytes: number;
  readonly cpuBytes: number;
}

export interface OffloadLimits {
  /** What the ledger has granted on all GPUs together. */
  readonly gpuBytes: number;
  readonly gpus: number;
  /** Whether the engine can keep a layer's experts in main memory and the rest of the layer on a GPU. */
  readonly movesExperts: boolean;
}

/**
 * Keeps as much of a model on the GPUs as fits. Experts move to main memory first, because each token reads only a few of them. Then whole
 * layers follow with their caches, the first layer first, as llama.cpp assigns them.
 */
export function planOffload(header: GgufHeader, use: ModelUse, limits: OffloadLimits): Offload {
  const { layers = [], inputBytes = header.weightBytes, outputBytes = 0 } = header.layout ?? {};
  const { compute } = memoryPartsOf(header, use);
  const sizes = [...layers.map((layer) => layer.weightBytes + layerCacheBytes(layer, use)), outputBytes];
  const total = sizes.reduce((sum, bytes) => sum + bytes, 0);
  // The engine divides the layers among several GPUs by their number, not their size: each GPU needs room for one more, and layers
  // without their experts would unbalance the split.
  const spare = limits.gpus > 1 ? limits.gpus * Math.max(...sizes) : 0;
  const room = limits.gpuBytes - limits.gpus * compute - spare;
  const experts = limits.movesExperts && limits.gpus === 1 ? layers.map(({ expertBytes }) => expertBytes) : [];

  let onGpus = total;
  let cpuExpertLayers = 0;
  for (const [layer, bytes] of experts.entries()) {
    if (onGpus <= room) break;
    onGpus -= bytes;
    if (bytes > 0) cpuExpertLayers = layer + 1;
  }
  let gpuLayers = layers.length === 0 ? 0 : sizes.length;
  for (const [layer, bytes] of sizes.entries()) {
    if (onGpus <= room || gpuLayers === 0) break;
    onGpus -= bytes - (experts[layer] ?? 0);
    gpuLayers -= 1;
  }
  return {
    gpuLayers,
    cpuExpertLayers,
    gpuBytes: onGpus + limits.gpus * compute,
    cpuBytes: total - onGpus + inputBytes + compute + use.sequences * checkpointLimitsOf(header, use).bytes + ENGINE_BYTES,
  };
}
