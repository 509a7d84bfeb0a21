import { describe, expect, it } from 'vitest';

import { gpuBytesOf, groupsOf, placeModel, poolsOf, splitByLayers } from '#actors/device/models/memory-pools.ts';

const card = (memoryBytes: number, engine?: 'cuda' | 'vulkan') => ({
  name: 'card',
  backend: 'cuda' as const,
  memoryBytes,
  ...(engine && { engine }),
});

describe('memory pools for models', () => {
  it('are main memory and each GPU that runs models and has its own memory', () => {
    expect(poolsOf({ gpus: [], memoryBytes: 100 })).toEqual([{ totalBytes: 100, gpu: null, engine: 'processor', overheadBytes: 0 }]);
    const gpus = [card(8), card(24, 'cuda'), { ...card(100, 'vulkan'), unified: true }, card(12, 'cuda')];
    const pools = poolsOf({ gpus, memoryBytes: 100 });
    expect(pools.map(({ gpu }) => gpu)).toEqual([1, 3, null]);
  });

  it('exclude the GPU memory that drivers use', () => {
    const gib = 1024 ** 3;
    const bytesOf = (...gpus: ReturnType<typeof card>[]): number => gpuBytesOf(poolsOf({ gpus, memoryBytes: 100 }));
    expect([bytesOf(card(24 * gib, 'cuda'), card(12 * gib, 'cuda')), bytesOf(card(8, 'cuda')), bytesOf()]).toEqual([35 * gib, 0, 0]);
  });

  it('are combined only within one engine, larger GPUs first and main memory last', () => {
    const pools = poolsOf({ gpus: [card(8, 'vulkan'), card(24, 'cuda'), card(8, 'vulkan')], memoryBytes: 100 });
    expect(groupsOf(pools)).toEqual([[1], [0, 2], [3]]);
  });
});

describe('the placement of a model in memory', () => {
  it('is the smallest sufficient pool, the first among equals, or else as few pools as possible', () => {
    expect(placeModel({ bytes: 10 }, [30, 12, 12], [0, 1, 2])).toEqual([0, 10, 0]);
    expect(placeModel({ bytes: 40, layers: 3 }, [25, 10, 25], [0, 1, 2])).toEqual([20, 0, 20]);
    expect(placeModel({ bytes: 70 }, [25, 10, 25], [0, 1, 2])).toBeNull();
  });

  it('fails if whole layers do not fit, even though the total size would', () => {
    expect(placeModel({ bytes: 90, layers: 2 }, [50, 50], [0, 1])).toBeNull();
    expect(placeModel({ bytes: 90, layers: 9 }, [50, 50], [0, 1])).toEqual([45, 45]);
  });

  it('follows the free memory of each GPU, layer by layer', () => {
    expect(splitByLayers({ bytes: 100, layers: 9 }, [75, 25])).toEqual([80, 20]);
    expect(splitByLayers({ bytes: 100, layers: 9 }, [10, 0, 10])).toEqual([50, 0, 50]);
  });
});
