import { expect, it } from 'vitest';

import { gpuChoiceOf, gpuTraitsOf, isChosenGpu } from '#contract/agent/gpu-choice.ts';
import { cudaOfLock } from '#contract/environments/cuda-version.ts';

it.each([
  ['A100', 'NVIDIA A100 80GB PCIe', true],
  ['a100-80gb', 'NVIDIA A100 80GB PCIe', true],
  ['rtx4090', 'NVIDIA GeForce RTX 4090', true],
  ['A100', 'NVIDIA RTX A1000', false],
  ['T4', 'NVIDIA T400', false],
])('the type %s and the card %s: %s', (type, name, matches) => {
  const choice = gpuChoiceOf({ kind: 'process', resources: { gpu: { type } } } as never);
  expect(isChosenGpu(choice, gpuTraitsOf({ name, backend: 'cuda', memoryBytes: 2 ** 34 } as never))).toBe(matches);
});

it('a wheel for an older CUDA does not hide the runtime that needs a newer driver', () => {
  expect(cudaOfLock({ pip: ['cupy-cuda12x==13.3.0', 'nvidia-cuda-runtime==13.1.80'] })).toBe(13);
});
