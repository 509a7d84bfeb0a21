import type { GpuSummary } from '../live.ts';

/** A summary of a machine's GPUs and their memory use, for display. */
export interface GpusInSum {
  /** Like `2 × NVIDIA L4, Apple M4 Pro`. */
  readonly names: string;
  readonly memoryBytes: number;
  /** Null if the use of any of the GPUs is unknown. */
  readonly usedBytes: number | null;
}

/** Null for a machine without GPUs. */
export function gpusInSum(gpus: readonly GpuSummary[]): GpusInSum | null {
  if (gpus.length === 0) return null;
  const counts = new Map<string, number>();
  for (const { name } of gpus) counts.set(name, (counts.get(name) ?? 0) + 1);
  return {
    names: Array.from(counts, ([name, count]) => (count === 1 ? name : `${count} × ${name}`)).join(', '),
    memoryBytes: gpus.reduce((sum, gpu) => sum + gpu.memoryBytes, 0),
    usedBytes: gpus.reduce<number | null>((sum, gpu) => (sum === null || gpu.usedBytes === null ? null : sum + gpu.usedBytes), 0),
  };
}
