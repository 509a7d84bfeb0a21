import { describe, expect, it } from 'vitest';

import { planOffload } from '#agent/inference/offload.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';

const MIB = 1024 ** 2;
/** 16 MiB of cache per layer and 284 MiB to compute: 5,148 MiB on one GPU. */
const USE = { contextSize: 4_096, sequences: 1 };
const DENSE = inventHeader();
const MOE = inventHeader({ expertBytes: 112 * MIB });
const one = (mib: number, movesExperts = true) => ({ gpuBytes: mib * MIB, gpus: 1, movesExperts });

describe('a model that is too large for its GPU', () => {
  it('leaves its first layers in main memory, with their caches', () => {
    expect(planOffload(DENSE, USE, one(4_900))).toEqual({
      gpuLayers: 31,
      cpuExpertLayers: 0,
      gpuBytes: (5_148 - 2 * 144) * MIB,
      cpuBytes: (2 * 144 + 256 + 284 + 96) * MIB,
    });
  });

  it('leaves experts there first, if the engine can', () => {
    expect(planOffload(MOE, USE, one(4_028))).toMatchObject({ gpuLayers: 33, cpuExpertLayers: 10, gpuBytes: 4_028 * MIB });
    expect(planOffload(MOE, USE, one(4_028, false))).toMatchObject({ gpuLayers: 25, cpuExpertLayers: 0 });
  });

  it('leaves layers there too when all experts are not enough', () => {
    expect(planOffload(MOE, USE, one(1_500))).toMatchObject({ gpuLayers: 31, cpuExpertLayers: 32 });
  });

  it('moves only layers over several GPUs, and leaves each of them room for one more', () => {
    const plan = planOffload(MOE, USE, { gpuBytes: 4_000 * MIB, gpus: 2, movesExperts: true });
    expect(plan.cpuExpertLayers).toBe(0);
    expect(plan.gpuBytes).toBeLessThanOrEqual((4_000 - 2 * 256) * MIB);
  });

  it('never takes more of the GPU than it was granted', () => {
    for (let mib = 300; mib < 5_500; mib += 37)
      for (const header of [DENSE, MOE]) expect(planOffload(header, USE, one(mib)).gpuBytes).toBeLessThanOrEqual(mib * MIB);
  });
});
