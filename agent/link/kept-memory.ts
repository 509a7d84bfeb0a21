import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { MIB } from '#contract/primitives.ts';

/** The user needs memory when less than this share is available. The bounds suit very small and very large machines. */
const RESERVE = { share: 0.1, minBytes: 256 * MIB, maxBytes: 4096 * MIB };
/**
 * The used share of a GPU's memory at which its suspended attempts are released: at once, and after `graceMs`. The second is low because
 * GPU memory is not paged, so a user's program fails to start rather than fill it.
 */
const GPU = { atOnce: 0.9, afterGrace: 0.5, graceMs: 120_000 };

export interface SuspendedAttempt {
  readonly bytes: number;
  /** The part of the attempt's memory that is not paged out. Default: all of it. */
  readonly residentBytes?: number | undefined;
  readonly ranMs: number;
  readonly suspendedMs: number;
  /** Indices into the machine's GPUs. */
  readonly gpus: readonly number[];
}

interface MachineMemory extends Pick<Capabilities, 'memoryBytes' | 'gpus'> {
  readonly vitals: Vitals;
  /** Null if it is unknown. */
  readonly freeBytes: number | null;
  /** The previous reading of `freeBytes`. If memory is being allocated quickly, the next check would be too late. */
  readonly earlierFreeBytes?: number | null;
}

/**
 * The suspended attempts whose memory the machine's user needs or has forbidden, with the reasons. The least progress per byte goes first.
 */
export function toRelease<T extends SuspendedAttempt>(suspended: readonly T[], machine: MachineMemory): { attempt: T; reason: string }[] {
  const { vitals, memoryBytes, gpus, freeBytes } = machine;
  const recentlyAllocatedBytes = Math.max(0, (machine.earlierFreeBytes ?? 0) - (freeBytes ?? 0));
  const isInUse = vitals.owner === 'present';
  const allowedBytes = MIB * Math.min(...(vitals.limits ?? []).map(({ suspendedMemoryMiB = Infinity }) => suspendedMemoryMiB));
  const reserveBytes = Math.min(RESERVE.maxBytes, Math.max(RESERVE.minBytes, RESERVE.share * memoryBytes));
  const totalBytes = suspended.reduce((sum, { bytes }) => sum + bytes, 0);
  let freedBytes = 0;

  function reasonFor(attempt: T): string | null {
    const share = attempt.suspendedMs >= GPU.graceMs ? GPU.afterGrace : GPU.atOnce;
    const isFull = (index: number): boolean => {
      const used = vitals.gpuUsedBytes[index] ?? null;
      const total = gpus[index]?.memoryBytes ?? 0;
      // A GPU whose use is unknown counts as full once the grace period is over.
      return used === null ? share === GPU.afterGrace : used >= share * total;
    };
    if (isInUse && attempt.gpus.some(isFull)) return 'its machine’s user needed the GPU';
    const isPagedOut = (attempt.residentBytes ?? Infinity) < attempt.bytes / 10;
    if (isInUse && !isPagedOut && freeBytes !== null && freeBytes - recentlyAllocatedBytes + freedBytes < reserveBytes)
      return NEEDED_MEMORY;
    return allowedBytes === 0 || totalBytes - freedBytes > allowedBytes ? 'its machine limits the memory of suspended work' : null;
  }

  return suspended
    .toSorted((a, b) => a.ranMs * b.bytes - b.ranMs * a.bytes)
    .flatMap((attempt) => {
      const reason = reasonFor(attempt);
      if (reason !== null) freedBytes += attempt.bytes;
      return reason === null ? [] : { attempt, reason };
    });
}

export const NEEDED_MEMORY = 'its machine’s user needed the memory';
