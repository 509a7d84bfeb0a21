import { describe, expect, it } from 'vitest';

import { chooseContext } from '#actors/model-pool/choose-context.ts';
import { previewOf } from '#actors/model-pool/model-fit.ts';
import type { ServingMachine } from '#actors/model-pool/model-pool.protocol.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';

const GIB = 1024 ** 3;
const header = inventHeader({ weightBytes: GIB });

function machines(count: number, gib: number, { gpu = 0, site = 'lab' } = {}): ServingMachine[] {
  const cpu = { engine: null, freeBytes: gib * GIB, bytesPerSecond: 20e9 };
  const backends = gpu === 0 ? [cpu] : [{ engine: 'cuda' as const, freeBytes: gpu * GIB, bytesPerSecond: 250e9 }, cpu];
  return Array.from({ length: count }, (_, n) => ({ device: `${site}-${n}`, memoryBytes: gib * GIB, gpuBytes: gpu * GIB, site, backends }));
}

describe('the default context of a model of 32.5 GiB with 128 KiB of cache per token', () => {
  it.each([
    ['ten desktops', machines(10, 16), 32_768],
    ['four desktops, which barely hold it', machines(4, 16), 16_384],
    ['three desktops, which it fills', machines(3, 16), 4_096],
    ['one of two workstations, which a longer context would split', machines(2, 36), 4_096],
    ['GPUs that hold it with a shorter context', machines(2, 24, { gpu: 19.5 }), 16_384],
    ['the desktops of one site', [...machines(4, 16), ...machines(3, 16, { site: 'home' })], 16_384],
  ])('fits %s', (_, connected, contextSize) => {
    expect(chooseContext({ header }, DEFAULT_SETTINGS, connected)).toBe(contextSize);
  });

  it('is 65,536 tokens only if that costs neither a machine nor a sequence', () => {
    expect(chooseContext({ header }, { ...DEFAULT_SETTINGS, split: 2 }, machines(2, 64))).toBe(65_536);
    expect(chooseContext({ header }, { ...DEFAULT_SETTINGS, split: 2 }, machines(2, 48))).toBe(32_768);
  });

  it('counts only the machines that the limits permit', () => {
    const connected = [...machines(4, 16), ...machines(1, 512, { site: 'far' })];
    expect(chooseContext({ header }, { ...DEFAULT_SETTINGS, sites: ['lab'] }, connected)).toBe(16_384);
  });

  it('is not longer than the trained length, and stays short for a model that cannot be split', () => {
    expect(chooseContext({ header: { ...header, contextLength: 10_000 } }, DEFAULT_SETTINGS, machines(10, 16))).toBe(10_000);
    expect(chooseContext({ header, adapter: { size: 1 } }, DEFAULT_SETTINGS, machines(10, 16))).toBe(4_096);
  });

  it('is the one that the preview of a pull plans for', () => {
    const model = { name: 'm', file: 'm.gguf', size: header.weightBytes, header, projector: undefined, missingDiskBytes: 0 };
    expect(previewOf(model, undefined, machines(10, 16))).toMatchObject({ contextSize: 32_768, split: { stages: [{}, {}, {}] } });
  });
});
