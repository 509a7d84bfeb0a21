import { createHash } from 'node:crypto';
import { type FileHandle, open, stat, truncate } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';

import { objectBytes } from '#agent/bundle/fetch-object.ts';
import { storedBytes, type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import type { FileDelivery } from '#contract/agent/agent-link.ts';
import { readRange } from '#contract/gguf/gguf-writer.ts';
import type { HashedRange, SlicePart } from '#contract/gguf/slice-plan.ts';
import type { SignedRequest } from '#contract/primitives.ts';

/** Downloads a model file, or a slice of one, in ranges whose hashes are known. */

/** Must equal the chunk size with which the grid computed the hashes. */
const CHUNK_BYTES = 8 * 1024 * 1024;
const HASH_BYTES = 32;
/** A range that fails its hash this often is corrupt at the source. */
const MAX_DAMAGED_TRIES = 3;
/** Ranges with less between them are read with one request. Such a gap is the padding of a tensor. */
const MAX_GAP_BYTES = 256;

export interface RangeSource {
  readonly get: SignedRequest;
  /** The size of the stored file, if it is known. */
  readonly size?: number;
  /** Its name in errors. */
  readonly what: string;
  readonly transfer: Transfer;
  /** Receives the number of bytes that the file has. */
  readonly onProgress: (bytes: number) => void;
}

export async function sizeOf(file: string): Promise<number> {
  return (await stat(file).catch(() => null))?.size ?? 0;
}

/** The ranges of a whole file. @throws TransferError */
export async function fetchChunkList({ chunks, size }: FileDelivery, transfer: Transfer): Promise<HashedRange[]> {
  const length = Math.ceil(size / CHUNK_BYTES);
  if (chunks.size !== length * HASH_BYTES) throw new TransferError('the list of chunk hashes does not match the file');
  const hashes = await buffer(objectBytes(chunks, transfer));
  return Array.from({ length }, (_, n) => ({
    offset: n * CHUNK_BYTES,
    size: Math.min(CHUNK_BYTES, size - n * CHUNK_BYTES),
    sha256: hashes.toString('hex', n * HASH_BYTES, (n + 1) * HASH_BYTES),
  }));
}

/**
 * Completes a file of generated parts and downloaded ranges. It keeps the parts that are already there up to the first wrong one, and
 * verifies each range before it is written.
 *
 * @throws TransferError if a range does not match its hash
 */
export async function fetchRanges(path: string, parts: readonly SlicePart[], source: RangeSource): Promise<void> {
  const file = await open(path, 'a+', 0o600);
  try {
    const done = await soundParts(file, parts);
    let size = parts.slice(0, done).reduce((sum, part) => sum + part.size, 0);
    // By path: Windows refuses to truncate through a handle that was opened for appending.
    await truncate(path, size);
    source.onProgress(size);
    for await (const bytes of contentOf(parts.slice(done), source)) {
      await file.writeFile(bytes).catch((cause: unknown) => {
        throw new TransferError('the model cannot be written', { cause });
      });
      source.onProgress((size += bytes.length));
    }
    await file.sync();
  } finally {
    await file.close();
  }
}

function hasHash(bytes: Uint8Array, { sha256 }: HashedRange): boolean {
  return createHash('sha256').update(bytes).digest('hex') === sha256;
}

/** The number of leading parts that the file holds. */
async function soundParts(file: FileHandle, parts: readonly SlicePart[]): Promise<number> {
  let position = 0;
  for (const [index, part] of parts.entries()) {
    const { buffer: bytes, bytesRead } = await file.read(Buffer.alloc(part.size), 0, part.size, position);
    if (bytesRead < part.size) return index;
    if (!('sha256' in part ? hasHash(bytes, part) : bytes.equals(await readRange(part, 0, part.size)))) return index;
    position += part.size;
  }
  return parts.length;
}

/** Yields the bytes of each part. */
async function* contentOf(parts: readonly SlicePart[], source: RangeSource): AsyncGenerator<Uint8Array> {
  const runs = runsOf(parts.filter((part) => 'sha256' in part));
  const downloads = verifiedRanges(runs, source);
  try {
    for (const part of parts) {
      const bytes = 'sha256' in part ? (await downloads.next()).value : await readRange(part, 0, part.size);
      if (bytes === undefined) throw new Error('a range of the model was not downloaded');
      yield bytes;
    }
  } finally {
    await downloads.return(undefined);
  }
}

/** Yields each range. The download of a run starts again at a range that is damaged or incomplete. */
async function* verifiedRanges(runs: readonly HashedRange[][], source: RangeSource): AsyncGenerator<Uint8Array, undefined> {
  for (const run of runs) {
    for (let [done, tries] = [0, 0]; done < run.length; tries += 1) {
      if (tries === MAX_DAMAGED_TRIES)
        throw new TransferError(`${source.what}: the range at byte ${run[done]?.offset} does not match its hash`);
      for await (const [range, bytes] of downloadRun(run.slice(done), source)) {
        if (!hasHash(bytes, range)) break;
        [done, tries] = [done + 1, 0];
        yield bytes;
      }
    }
  }
}

/** Downloads neighbouring ranges as one span, and cuts it. */
async function* downloadRun(
  run: readonly HashedRange[],
  { get, size, what, transfer }: RangeSource,
): AsyncGenerator<[HashedRange, Buffer]> {
  let position = run[0]?.offset ?? 0;
  let index = 0;
  let pieces: Uint8Array[] = [];
  for await (const chunk of storedBytes(get, { start: position, end: endOf(run.at(-1)), size }, what, transfer)) {
    for (let range = run[index]; range !== undefined; range = run[++index]) {
      pieces.push(chunk.subarray(Math.max(0, range.offset - position), endOf(range) - position));
      if (endOf(range) > position + chunk.length) break;
      yield [range, Buffer.concat(pieces)];
      pieces = [];
    }
    position += chunk.length;
    if (position > endOf(run.at(-1))) return;
  }
}

function endOf(range: HashedRange | undefined): number {
  return range === undefined ? 0 : range.offset + range.size;
}

/** Groups ranges that follow each other in the model file. */
function runsOf(ranges: readonly HashedRange[]): HashedRange[][] {
  const runs: HashedRange[][] = [];
  for (const range of ranges) {
    const run = runs.at(-1);
    const gap = range.offset - endOf(run?.at(-1));
    if (run !== undefined && gap >= 0 && gap <= MAX_GAP_BYTES) run.push(range);
    else runs.push([range]);
  }
  return runs;
}
