import type { ShardFailure } from '#contract/jobs/failure.ts';

import type { Verdict } from '../child-verdict.ts';
import { exceeded } from '../limit-reasons.ts';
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
export function moduleFailure(verdict: Extract<Verdict, { ok: false }>, stderr: Buffer, memoryMiB: number): ShardFailure {
  const { reason, ending, peakMemoryBytes: peak } = verdict;
  const text = oneLine(stderr.toString(), STDERR_TAIL_BYTES);
  const cause = ending === 'exit' ? 'exit' : 'other';
  const failure: ShardFailure = { cause, message: oneLine(reason), ...(text !== '' && { quote: { stream: 'stderr', text } }) };
  if (peak === undefined) return failure;
  // A module's memory cannot grow past the limit, so a higher peak is that of the runner process.
  if (peak > memoryMiB * MIB) return { ...failure, ...exceeded('memoryMiB', memoryMiB) };
  if (ending === undefined || !(ALLOCATION_FAILED.test(text) || peak > (memoryMiB * MIB) / 2)) return failure;
  const hint = `it may have run out of memory, with ${Math.ceil(peak / MIB)} MiB in use and a limit of ${memoryMiB} MiB: raise limits.memoryMiB`;
  return { ...failure, message: oneLine(`${reason}; ${hint}`), limit: { name: 'memoryMiB', value: memoryMiB } };
}
