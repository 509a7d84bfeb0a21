import { expect, it } from 'vitest';

import { estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import type { LayerLayout, ModelLayout } from '#contract/gguf/model-layout.ts';
import { estimateSliceMemory, type SliceFacts, sliceMemoryParts } from '#contract/gguf/slice-memory.ts';
import { MIB } from '#contract/primitives.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';

const USE = { contextSize: 4_096, sequences: 2 };
const FIRST = { from: 0, to: 8 };
const LAST = { from: 8, to: 32 };

function factsOf(layer: Partial<LayerLayout> = {}, more: Partial<ModelLayout> = {}): SliceFacts {
  const header = inventHeader(layer);
  return { ...header, layout: { ...(header.layout as ModelLayout), ...more } };
}

it('a slice with all layers needs as much as the model', () => {
  expect(estimateSliceMemory(factsOf(), { from: 0, to: 32 }, USE)).toBe(estimateModelMemory(inventHeader(), USE));
});

it('a slice has the weights and caches of its layers, and only the last has embeddings and logits', () => {
  // A layer caches 2 sequences of 4,096 tokens with 2,048 values of 2 bytes.
  expect(sliceMemoryParts(factsOf(), FIRST, USE)).toEqual({
    weights: 8 * 128 * MIB,
    cache: 8 * 32 * MIB,
    compute: 512 * (4 * 55_296 + 2 * 4_096),
  });
  expect(sliceMemoryParts(factsOf(), LAST, USE)).toEqual({ weights: (24 * 128 + 512) * MIB, cache: 24 * 32 * MIB, compute: 284 * MIB });
  expect(sliceMemoryParts(factsOf(), FIRST, { ...USE, kvCache: 'q8_0' }).cache).toBe(8 * 17 * MIB);
});

it('the last slice ends before the prediction layers, and does not count them', () => {
  expect(sliceMemoryParts(factsOf({}, { predictionLayers: 1 }), { from: 8, to: 31 }, USE).weights).toBe((23 * 128 + 512) * MIB);
});

it('sliding windows and recurrent states count twice, for their checkpoints', () => {
  // The cache of a window also holds one batch: 1,024 tokens.
  expect(sliceMemoryParts(factsOf({ window: 512 }), FIRST, USE).cache).toBe(2 * 8 * 8 * MIB);
  expect(sliceMemoryParts(factsOf({ cachedValues: 0, stateValues: MIB }), FIRST, USE).cache).toBe(2 * 8 * 8 * MIB);
});
