import type { Verdict } from '../child-verdict.ts';
import { oneLine } from '../one-line.ts';

/** A reason quotes at most this much of the end of the module's standard error. */
export const STDERR_TAIL_BYTES = 1000;

const MIB = 1024 * 1024;
/** What the runtimes of Rust, C++, Go, Zig and AssemblyScript print when an allocation fails. */
const ALLOCATION_FAILED = /memory allocation of \d+ bytes failed|bad_alloc|out ?of ?memory|allocation too large/i;

/**
 * Completes the reason of a module's failure with a hint at the memory limit and the end of its standard error. WebAssembly reports a refused
 * `memory.grow` only to the module, so the hint is inferred: from the module's message, or from a memory that can no longer double.
 */
export function failureReason({ reason, peakMemoryBytes }: Extract<Verdict, { ok: false }>, stderr: Buffer, memoryMiB: number): string {
  const tail = oneLine(stderr.toString(), STDERR_TAIL_BYTES);
  const parts = [reason];
  const isByModule = /^the module (trapped|ended)/.test(reason) && peakMemoryBytes !== undefined;
  if (isByModule && (ALLOCATION_FAILED.test(tail) || peakMemoryBytes > (memoryMiB * MIB) / 2)) {
    const usedMiB = Math.ceil(peakMemoryBytes / MIB);
    parts.push(`it may have run out of memory, with ${usedMiB} MiB in use and a limit of ${memoryMiB} MiB: raise limits.memoryMiB`);
  }
  if (tail !== '') parts.push(`its stderr ends: ${tail}`);
  return oneLine(parts.join('; '));
}
