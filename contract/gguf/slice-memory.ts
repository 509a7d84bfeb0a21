import type { GgufHeader } from './gguf-header.ts';
import { ENGINE_BYTES, layerCacheBytes, type MemoryParts, memoryPartsOf, type ModelUse } from './memory-estimate.ts';
import type { ModelLayout } from './model-layout.ts';
import type { LayerRange } from './split-architectures.ts';

/** The part of a header that determines the memory of its slices. */
export interface SliceFacts extends Pick<GgufHeader, 'weightBytes' | 'vocabularySize'> {
  readonly layout: ModelLayout;
}

/** The engine's buffers for a stage with these layers. The last stage also has the token embeddings and the output layer. */
export function sliceMemoryParts(
  { weightBytes, vocabularySize, layout }: SliceFacts,
  { from, to }: LayerRange,
  use: ModelUse,
): MemoryParts {
  const isLast = to === layout.layers.length - (layout.predictionLayers ?? 0);
  const layers = layout.layers.slice(from, to);
  const weightsOf = (some: ModelLayout['layers']): number => some.reduce((sum, layer) => sum + layer.weightBytes, 0);
  const slice = {
    weightBytes: weightsOf(layers) + (isLast ? weightBytes - weightsOf(layout.layers) : 0),
    vocabularySize: isLast ? vocabularySize : 1,
    layout: { ...layout, layers },
    attention: null,
  };
  const parts = memoryPartsOf(slice, use);
  // Each sequence keeps one checkpoint of the caches that cannot be truncated.
  const saved = layers.filter(({ window, stateValues }) => window > 0 || stateValues > 0);
  return { ...parts, cache: saved.reduce((sum, layer) => sum + layerCacheBytes(layer, use), parts.cache) };
}

/** The memory of a stage in bytes, including its process. */
export function estimateSliceMemory(facts: SliceFacts, layers: LayerRange, use: ModelUse): number {
  const { weights, cache, compute } = sliceMemoryParts(facts, layers, use);
  return weights + cache + compute + ENGINE_BYTES;
}
