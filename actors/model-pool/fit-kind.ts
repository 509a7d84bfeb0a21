import type { FitKind } from '#contract/inference/model-fit.ts';

import type { ServingMachine } from './model-pool.protocol.ts';

/** Where a machine would hold a whole replica if all of its memory were free. */
export function fitKindOf(
  { memoryBytes, gpuBytes, offloadBytes = 0, runsOnnx }: ServingMachine,
  minBytes: number,
  isOnnx = false,
): FitKind {
  if (isOnnx) return runsOnnx === true && memoryBytes >= minBytes ? 'memory' : 'none';
  if (gpuBytes >= minBytes) return 'gpu';
  if (offloadBytes >= minBytes) return 'offload';
  return memoryBytes >= minBytes ? 'memory' : 'none';
}
