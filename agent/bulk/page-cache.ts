import { open } from 'node:fs/promises';
import { promisify } from 'node:util';

import { MIB } from '#contract/primitives.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';

/** Smaller work stays in the page cache, and larger work occupies about twice as much of it. */
const WINDOW_BYTES = 32 * MIB;
/** Waiting for the disk costs too much for each smaller file. */
const MIN_FILE_BYTES = 64 * 1024;
const WRITE_AND_WAIT = 7;
const DONT_NEED = 4;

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
  await calls.advise(handle.fd, 0, 0, DONT_NEED);
}

/**
 * Removes the files of one large read or write from Linux's page cache while it goes on, so that they do not displace the user's cached
 * files.
 */
export class PageEviction implements AsyncDisposable {
  readonly #files: string[];
  #bytes = 0;
  #running: Promise<void> | undefined;

  /** @param files the caller appends each file that it begins. All but the last are taken out from time to time. */
  constructor(files: string[]) {
    this.#files = files;
  }

  /** Waits only if the disk is a whole window behind. */
  async passed(bytes: number): Promise<void> {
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
