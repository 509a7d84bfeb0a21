import { describe, expect, it } from 'vitest';

import type { LayerLayout, ModelLayout } from '#contract/gguf/model-layout.ts';
import { allowsSlice, type CutPoints, cutPointsOf } from '#contract/gguf/split-architectures.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';

const FULL: LayerLayout = { weightBytes: 1, expertBytes: 0, cachedValues: 8, window: 0, stateValues: 0 };
const KINDS: Readonly<Record<string, LayerLayout>> = {
  F: FULL,
  w: { ...FULL, window: 128 },
  r: { ...FULL, cachedValues: 0, stateValues: 64 },
  s: { ...FULL, cachedValues: 0 },
};

/** @param pattern a letter per layer: Full attention, a sliding window, recurrent, or a shared cache */
function headerOf(architecture: string, pattern: string, more: Partial<ModelLayout> = {}) {
  const layers = Array.from(pattern, (kind) => KINDS[kind] as LayerLayout);
  return { architecture, purpose: 'text' as const, layout: { ...(inventHeader().layout as ModelLayout), layers, ...more } };
}

describe('cut points', () => {
  it.each([
    ['llama', 'FFFF', [1, 2, 3]],
    ['gpt-oss', 'wFwFwF', [2, 4]],
    ['qwen35', 'rrrFrrrFrrrF', [4, 8]],
    // A last stage from layer 12 on would have no layer with full attention.
    ['gemma3', 'wwwwwFwwwwwFww', [6]],
    // A first stage of one layer would have no sliding window.
    ['gemma4', 'FwFwF', [3]],
    ['llama4', 'wFwFwFwF', [4]],
  ])('of %s with the layers %s are %j', (architecture, pattern, cuts) => {
    expect(cutPointsOf(headerOf(architecture, pattern))).toEqual({ layers: pattern.length, cuts, excludedLengths: [] });
  });

  it('leave out prediction layers', () => {
    expect(cutPointsOf(headerOf('glm4moe', 'FFFs', { predictionLayers: 1 }))).toMatchObject({ layers: 3, cuts: [1, 2] });
  });

  it.each([
    ['its architecture, mamba, is not among', headerOf('mamba', 'rr')],
    ['its architecture, constructor, is not among', headerOf('constructor', 'FF')],
    ['only models that generate text', { ...headerOf('qwen3', 'FF'), purpose: 'embedding' as const }],
    ['does not describe its layers', { ...headerOf('llama', 'FF'), layout: null }],
    ['its own token embeddings', headerOf('gemma4', 'wFwF', { hasPerLayerInputs: true })],
    ['the KV cache of others', headerOf('gemma4', 'wFwFss')],
    ['its position encoding', headerOf('llama4', 'F'.repeat(8))],
    ['Gemma 3 27B', headerOf('gemma3', `${'wwwwwF'.repeat(10)}ww`)],
    ['too few layers', headerOf('llama', 'F')],
    ['too few layers', headerOf('qwen35', 'rrrF')],
  ])('are refused with the reason "%s"', (reason, header) => {
    expect(cutPointsOf(header)).toEqual({ reason: expect.stringContaining(reason) });
  });
});

describe('a slice', () => {
  const allows = (architecture: string, pattern: string) => (from: number, to: number) =>
    allowsSlice(cutPointsOf(headerOf(architecture, pattern)) as CutPoints, { from, to });

  it('begins and ends at cut points or at the ends of the model', () => {
    const has = allows('gpt-oss', 'wFwFwF');
    expect([has(0, 2), has(2, 4), has(4, 6), has(0, 6)]).toEqual([true, true, true, true]);
    expect([has(0, 3), has(1, 4), has(2, 2), has(4, 2), has(4, 8)]).toEqual([false, false, false, false, false]);
  });

  it('of DeepSeek does not have the length of a Lite model, unless it is the whole model', () => {
    const has = allows('deepseek2', 'F'.repeat(61));
    expect([has(0, 26), has(3, 30), has(13, 61), has(0, 25), has(3, 31)]).toEqual([false, false, false, true, true]);
    expect(allows('deepseek2', 'F'.repeat(27))(0, 27)).toBe(true);
  });
});
