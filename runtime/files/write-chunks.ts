import { closeSync, openSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';

import { freeBytes } from '../chunks/free-bytes.ts';
import { MEDIUM_FILE_BYTES, shareEventLoop } from './small-files.ts';

/** A chunk from a socket has at most 64 KiB, and one write for each takes longer than hashing it. */
const BATCH_BYTES = 1024 * 1024;
const FLUSH_EVERY_BYTES = 32 * BATCH_BYTES;

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/**
 * Appends chunks to an open file. The source produces the next ones while a batch is written, so it must not reuse its buffers.
 *
 * @param flushesEarly writes a large file to the disk while it grows, so that the caller's own flush has little left to do
 * @param freesChunks frees each chunk once it is written
 */
export async function writeChunks(file: FileHandle, chunks: Chunks, { flushesEarly = false, freesChunks = false } = {}): Promise<void> {
  let batch: Uint8Array[] = [];
  let batched = 0;
  let unflushed = 0;
  let writing: Promise<void> | undefined;
  /** Stays set if it fails, because the kernel reports a failed flush only once. */
  let flushing: Promise<void> | undefined;

  async function write(buffers: Uint8Array[], size: number): Promise<void> {
    const { bytesWritten } = await file.writev(buffers);
    // A write that fills the disk is short, and only the next one reports the error.
    if (bytesWritten < size) await file.writeFile(Buffer.concat(buffers).subarray(bytesWritten));
    if (freesChunks) for (const buffer of buffers) freeBytes(buffer);
    if (!flushesEarly || (unflushed += size) < FLUSH_EVERY_BYTES || flushing !== undefined) return;
    unflushed = 0;
    flushing = file.datasync().then(() => (flushing = undefined));
    flushing.catch(() => {});
  }

  try {
    for await (const chunk of chunks) {
      batch.push(chunk);
      if ((batched += chunk.length) < BATCH_BYTES) continue;
      await writing;
      writing = write(batch, batched);
      writing.catch(() => {});
      batch = [];
      batched = 0;
    }
  } finally {
    await writing;
    await flushing;
  }
  if (batched > 0) await write(batch, batched);
  await flushing;
}

/** `writeChunks` for a file of at most `size` bytes that does not exist yet. After a failure the caller removes it. */
export async function writeNewFile(path: string, chunks: Chunks, mode = 0o666, size = Infinity): Promise<void> {
  if (size <= MEDIUM_FILE_BYTES) {
    const descriptor = openSync(path, 'wx', mode);
    try {
      for await (const chunk of chunks) {
        await shareEventLoop();
        writeFileSync(descriptor, chunk);
      }
      return;
    } finally {
      closeSync(descriptor);
    }
  }
  const file = await open(path, 'wx', mode);
  try {
    await writeChunks(file, chunks);
  } finally {
    await file.close();
  }
}
