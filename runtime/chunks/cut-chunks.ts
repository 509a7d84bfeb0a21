import { Hasher } from 'gearhash-jit';

import { createSha256 } from '../files/file-platform.ts';
import { type ChunkList, ChunkListWriter } from './chunk-list.ts';
import { hashChunk } from './hash-chunk.ts';

/**
 * Cuts bytes by their content into chunks of about 1 MiB, so that an edit or an insertion changes only the chunks around it. Other
 * parameters would stay correct, but would share no chunks with the stored lists.
 */

/** Bytes before the minimum are not scanned, so a high minimum saves three quarters of the scan. */
const MIN_BYTES = 768 * 1024;
const MAX_BYTES = 4 * 1024 ** 2;
/** Matches every 256 KiB on average. The high bits of a gear hash depend on the most bytes. */
const MASK = 0x3ffffn << 46n;
/** The hash depends on this many bytes. */
const WINDOW_BYTES = 64;
/** The input size of one `nextMatch`, which copies its whole input, even past a match, and accepts less than 512 KiB. */
const SCAN_BYTES = 64 * 1024;
const MAX_PENDING_HASHES = 3;

/** Makes the chunk list of a stream. The cuts do not depend on how the stream is divided among the calls of `add`. */
export class ChunkCutter {
  readonly #gear = new Hasher(MASK);
  readonly #writer = new ChunkListWriter();
  readonly #chunk = Buffer.allocUnsafe(MAX_BYTES);
  #filled = 0;
  readonly #pending: { readonly size: number; readonly sha256: Promise<string> }[] = [];

  /** Await each call before the next one. The caller may then reuse `bytes`. */
  async add(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const skipped = MIN_BYTES - WINDOW_BYTES - this.#filled;
      const piece = bytes.subarray(at, at + (skipped > 0 ? skipped : Math.min(SCAN_BYTES, MAX_BYTES - this.#filled)));
      const match = skipped > 0 ? -1 : this.#gear.nextMatch(piece);
      const taken = match < 0 ? piece : piece.subarray(0, match);
      this.#chunk.set(taken, this.#filled);
      this.#filled += taken.length;
      at += taken.length;
      if (this.#filled === MAX_BYTES || (match > 0 && this.#filled >= MIN_BYTES)) await this.#cut(MAX_PENDING_HASHES);
    }
  }

  async finish(): Promise<ChunkList> {
    await this.#cut(0);
    return this.#writer.finish();
  }

  async #cut(maxPending: number): Promise<void> {
    if (this.#filled > 0) this.#pending.push({ size: this.#filled, sha256: hashChunk(this.#chunk.subarray(0, this.#filled)) });
    this.#filled = 0;
    this.#gear.resetHash();
    const due = this.#pending.splice(0, this.#pending.length - maxPending);
    for (const { size, sha256 } of due) this.#writer.add(size, await sha256);
  }
}

/** Reads bytes once, for their SHA-256 and their chunk list. `onRead` gets the number of bytes so far, and is awaited. */
export async function describeChunks(
  source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  onRead?: (bytes: number) => Promise<void> | void,
): Promise<{ readonly ref: { readonly sha256: string; readonly size: number }; readonly list: ChunkList }> {
  const whole = createSha256();
  const cutter = new ChunkCutter();
  let size = 0;
  for await (const bytes of source) {
    await cutter.add(bytes);
    whole.update(bytes);
    size += bytes.length;
    await onRead?.(size);
  }
  return { ref: { sha256: whole.digest('hex'), size }, list: await cutter.finish() };
}
