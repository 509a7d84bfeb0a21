import { loadKoffi } from './koffi.ts';
import { ownBytes } from './process-memory.ts';

/** An agent starts with about half as much. Below it, there is too little to gain for loading koffi. */
const MAX_UNTRIMMED_BYTES = 48 * 1024 ** 2;

let mallocTrim: ((pad: number) => unknown) | undefined;

function loadMallocTrim(): (pad: number) => unknown {
  try {
    return loadKoffi().load(null).func('int malloc_trim(size_t)');
  } catch {
    // Only glibc has the function, and koffi is optional.
    return () => {};
  }
}

/**
 * Returns the memory of freed buffers to Linux. By itself, glibc returns only the end of its heap, so one later allocation can keep all the
 * buffers of a download resident for as long as the process runs.
 */
export function trimNativeHeap(): void {
  if (process.platform !== 'linux') return;
  let nativeBytes: number;
  try {
    const { heapTotal, external } = process.memoryUsage();
    nativeBytes = ownBytes() - heapTotal - external;
  } catch {
    // Both calls read /proc, which fails while the process has no free file descriptor.
    return;
  }
  if (nativeBytes > MAX_UNTRIMMED_BYTES) (mallocTrim ??= loadMallocTrim())(0);
}
