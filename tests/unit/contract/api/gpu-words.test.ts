import { expect, it } from 'vitest';

import { gpusInSum } from '#contract/api/words/gpu-words.ts';
import type { GpuSummary } from '#contract/api/live.ts';

const card = (name: string, usedBytes: number | null): GpuSummary => ({
  name, backend: 'cuda', memoryBytes: 10, unified: false, driver: null, usedBytes, modelBytes: 0, celsius: null, unused: null,
}); // prettier-ignore

it('sums GPUs by name, and reports usage only if it is known for all', () => {
  expect(gpusInSum([])).toBeNull();
  expect(gpusInSum([card('L4', 3), card('L4', 4), card('A2', 0)])).toEqual({ names: '2 × L4, A2', memoryBytes: 30, usedBytes: 7 });
  expect(gpusInSum([card('L4', 3), card('L4', null)])?.usedBytes).toBeNull();
});
