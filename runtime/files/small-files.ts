import { openSync, yieldToEventLoop } from './file-platform.ts';

/**
 * A file up to this size is read and written with synchronous calls. Each call through Node's thread pool wakes two threads, which costs
 * several times as much as such a call itself.
 */
export const SMALL_FILE_BYTES = 256 * 1024;
/** A file up to this size is too, where few are handled at once. */
export const MEDIUM_FILE_BYTES = 4 * 1024 ** 2;
const SLICE_MS = 10;

let yieldedAt = 0;
let yielding: Promise<void> | undefined;

/** Await it before each file, so that a series of synchronous calls does not delay timers and heartbeats. */
export async function shareEventLoop(): Promise<void> {
  if (performance.now() - yieldedAt < SLICE_MS) return;
  // Concurrent callers share the next slice.
  await (yielding ??= yieldToEventLoop().then(() => {
    yieldedAt = performance.now();
    yielding = undefined;
  }));
}

/** The first `size` bytes of a regular file, or all of a shorter one. */
export async function readSmallFile(location: string, size: number): Promise<Uint8Array> {
  await shareEventLoop();
  const bytes = Buffer.allocUnsafe(size);
  const file = openSync(location, 'regular');
  try {
    let filled = 0;
    for (let count = -1; count !== 0 && filled < size; filled += count) count = file.read(bytes.subarray(filled), size - filled, filled);
    return bytes.subarray(0, filled);
  } finally {
    file.close();
  }
}
