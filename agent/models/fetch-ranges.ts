import { createHash } from 'node:crypto';
import { type FileHandle, open, truncate } from 'node:fs/promises';

import { expectOk, persist, type Transfer, TransferError, type Try } from '#agent/bundle/transfer.ts';
import { readRange } from '#contract/gguf/gguf-writer.ts';
import type { HashedRange, SlicePart } from '#contract/gguf/slice-plan.ts';
import type { SignedRequest } from '#contract/primitives.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';

import { MAX_DAMAGED_TRIES, writeChunk } from './fetch-chunked.ts';

/** Ranges with less between them are read with one request. Such a gap is the padding of a tensor. */
const MAX_GAP_BYTES = 256;

export interface RangeSource {
  readonly get: SignedRequest;
  readonly transfer: Transfer;
  /** Receives the number of bytes that the file has. */
  readonly onProgress: (bytes: number) => void;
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
    let done = await soundParts(file, parts);
    let size = parts.slice(0, done).reduce((sum, part) => sum + part.size, 0);
    // By path: Windows refuses to truncate through a handle that was opened for appending.
    await truncate(path, size);
    source.onProgress(size);
    const damaged = new Map<HashedRange, number>();
    await persist(source.transfer, async (attempt) => {
      for await (const { part, bytes } of contentOf(parts.slice(done), source, attempt)) {
        if ('sha256' in part && !hasHash(bytes, part)) {
          const tries = (damaged.get(part) ?? 0) + 1;
          damaged.set(part, tries);
          const message = `the model's range at byte ${part.offset} does not match its hash`;
          throw tries < MAX_DAMAGED_TRIES ? new Error(message) : new TransferError(message);
        }
        await writeChunk(file, bytes);
        done += 1;
        source.onProgress((size += bytes.length));
      }
    });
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
    const { buffer, bytesRead } = await file.read(Buffer.alloc(part.size), 0, part.size, position);
    if (bytesRead < part.size) return index;
    if (!('sha256' in part ? hasHash(buffer, part) : buffer.equals(await readRange(part, 0, part.size)))) return index;
    position += part.size;
  }
  return parts.length;
}

/** Yields the bytes of each part, unverified. */
async function* contentOf(
  parts: readonly SlicePart[],
  source: RangeSource,
  attempt: Try,
): AsyncGenerator<{ part: SlicePart; bytes: Uint8Array }> {
  const ranges = parts.filter((part) => 'sha256' in part);
  const downloads = download(ranges, source, attempt);
  try {
    for (const part of parts) {
      const bytes = 'sha256' in part ? (await downloads.next()).value : await readRange(part, 0, part.size);
      if (bytes === undefined) throw new Error("the model's download ended too early");
      yield { part, bytes };
    }
  } finally {
    await downloads.return(undefined);
  }
}

/** Yields each range, and ends early if a response does. */
async function* download(ranges: readonly HashedRange[], source: RangeSource, attempt: Try): AsyncGenerator<Uint8Array, undefined> {
  for (const run of runsOf(ranges)) {
    let position = run[0]?.offset ?? 0;
    let index = 0;
    let pieces: Uint8Array[] = [];
    for await (const chunk of await request(position, endOf(run.at(-1)), source, attempt)) {
      attempt.moved();
      for (let range = run[index]; range !== undefined; range = run[++index]) {
        pieces.push(chunk.subarray(Math.max(0, range.offset - position), endOf(range) - position));
        if (endOf(range) > position + chunk.length) break;
        yield Buffer.concat(pieces);
        pieces = [];
      }
      position += chunk.length;
      if (position > endOf(run.at(-1))) break;
    }
    if (index < run.length) return;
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

async function request(
  start: number,
  end: number,
  { get, transfer }: RangeSource,
  { signal }: Try,
): Promise<AsyncIterable<Uint8Array> | Iterable<Uint8Array>> {
  const headers = { ...get.headers, range: `bytes=${start}-${end - 1}` };
  const response = await pinnedFetch(new URL(get.url, transfer.gridUrl), { method: get.method, headers, signal });
  await expectOk(response, 'a range of the model');
  if (response.status === 206) return response.body ?? [];
  await response.body?.cancel();
  throw new TransferError('the store does not serve ranges of the model');
}
