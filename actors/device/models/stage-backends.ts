import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { StageInventory } from '#contract/agent/stage-link.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

import { groupsOf, type MemoryPool } from './memory-pools.ts';
import type { StageBackend } from './stage.protocol.ts';

/** Bytes of weights per second, assumed until a machine has run a stage: about half of the memory bandwidth of common hardware. */
const ASSUMED_SPEEDS: Readonly<Record<ModelEngine | 'cpu', number>> = { cpu: 20e9, metal: 100e9, vulkan: 150e9, cuda: 250e9 };

/** A stage on several GPUs is divided by whole layers, which leaves a part of each unused. */
const MULTI_GPU_USABLE_SHARE = 0.9;

/** The engine of a stage on these GPUs. If `used` is empty, the agent prefers a GPU that shares main memory. */
export function engineOn(gpus: Capabilities['gpus'], used: readonly number[]): ModelEngine | null {
  const [first = gpus.findIndex(({ engine, unified }) => engine !== undefined && unified === true)] = used;
  return gpus[first]?.engine ?? null;
}

/** @param free the bytes of each pool that a stage may have */
export function backendsOf(
  gpus: Capabilities['gpus'],
  pools: readonly MemoryPool[],
  free: readonly number[],
  speeds: StageInventory['speeds'],
): StageBackend[] {
  return groupsOf(pools).map((group) => {
    const engine = engineOn(
      gpus,
      group.flatMap((at) => pools[at]?.gpu ?? []),
    );
    const bytes = group.reduce((sum, at) => sum + (free[at] ?? 0), 0);
    return {
      engine,
      freeBytes: Math.floor(group.length > 1 ? Math.max(MULTI_GPU_USABLE_SHARE * bytes, ...group.map((at) => free[at] ?? 0)) : bytes),
      bytesPerSecond: (engine === null ? speeds.cpu : speeds.gpu) ?? ASSUMED_SPEEDS[engine ?? 'cpu'],
    };
  });
}
