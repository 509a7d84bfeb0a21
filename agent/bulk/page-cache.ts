import { open } from 'node:fs/promises';
import { promisify } from 'node:util';

import { MIB } from '#contract/primitives.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';

/** Files are evicted after each this many bytes, so a large read or write occupies about twice as much of the page cache. */
const WINDOW_BYTES = 32 * MIB;
/** Smaller files are not evicted, because waiting for the disk would cost too much for each. */
const MIN_FILE_BYTES = 64 * 1024;
/** SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER */
const WRITE_AND_WAIT = 7;
const POSIX_FADV_DONTNEED = 4;

type RangeCall = (descriptor: number, offset: number, length: number, how: number) => Promise<unknown>;
let calls: Readonly<Record<'write' | 'advise', RangeCall>> | undefined;

function rangeCall(name: string): RangeCall {
  return promisify(loadKoffi().load(null).func(`int ${name}(int, int64_t, int64_t, int)`).async) as RangeCall;
}

/** Linux drops only pages that are on the disk. */
async function evict(file: string): Promise<void> {
  calls ??= { write: rangeCall('sync_file_range'), advise: rangeCall('posix_fadvise') };
  await using handle = await open(file);
  if ((await handle.stat()).size < MIN_FILE_BYTES) return;
  await calls.write(handle.fd, 0, 0, WRITE_AND_WAIT);
  await calls.advise(handle.fd, 0, 0, POSIX_FADV_DONTNEED);
}

/**
 * Removes the files of one large read or write from Linux's page cache while it goes on, so that they do not displace the user's cached
 * files.
 */
export class PageEviction implements AsyncDisposable {
  readonly #files: string[];
  #bytes = 0;
  #running: Promise<void> | undefined;

  /** @param files the caller appends each file that it begins. Each eviction removes all but the last from the array. */
  constructor(files: string[]) {
    this.#files = files;
  }

  /** Counts bytes that were read or written. It waits only if the previous eviction is still running when the next is due. */
  async countBytes(bytes: number): Promise<void> {
    if ((this.#bytes += bytes) < WINDOW_BYTES) return;
    this.#bytes = 0;
    await this.#running;
    this.#running = this.#evict();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#running?.then(() => this.#evict());
  }

  async #evict(): Promise<void> {
    // A file may be gone by now. No result depends on the eviction.
    for (const file of new Set([...this.#files.splice(0, this.#files.length - 1), ...this.#files]))
      await evict(file).catch(() => undefined);
  }
}
