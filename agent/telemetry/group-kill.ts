import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { allocatedCores } from './allocation.ts';
import { freeBytes, memoryBytes } from './memory.ts';

/**
 * Since Kubernetes 1.28, the kernel kills all processes of a container that reaches its memory limit. The agent must therefore end a shard
 * that exceeds its own limit before the container is full.
 */

/** About as fast as one core can fill new memory. */
export const GROWTH_BYTES_PER_MS = 4 * MIB;
/** The time from a shard exceeding its limit to its end, at the shortest interval between samples. */
const REACTION_MS = 32;
const AGENT_BYTES = 256 * MIB;
const MAX_MARGIN_SHARE = 0.25;

export interface GroupKill {
  /** The part of the container's memory that the agent does not offer. */
  readonly marginBytes: number;
  /** The time in which all cores together could fill the container. */
  untilFullMs(): number;
}

/** Null unless the agent's cgroup has a memory limit at which it is killed as a whole. */
export function findGroupKill(read: (file: string) => string = readKernelFile, cores = allocatedCores()): GroupKill | null {
  const own = /^0::(.*)$/m.exec(read('/proc/self/cgroup'))?.[1] ?? '/';
  const setting = (name: string): number => Number(read(path.posix.join('/sys/fs/cgroup', own, name)));
  const limitBytes = setting('memory.max');
  if (setting('memory.oom.group') !== 1 || Number.isNaN(limitBytes)) return null;
  const bytesPerMs = cores * GROWTH_BYTES_PER_MS;
  return {
    marginBytes: Math.floor(Math.min(AGENT_BYTES + REACTION_MS * bytesPerMs, limitBytes * MAX_MARGIN_SHARE)),
    untilFullMs: () => freeBytes() / bytesPerMs,
  };
}

export const GROUP_KILL = findGroupKill();

/** The memory of the machine or container that work may use. */
export function usableMemoryBytes(): number {
  return memoryBytes() - (GROUP_KILL?.marginBytes ?? 0);
}
