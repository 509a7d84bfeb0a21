import { createHash } from 'node:crypto';
import { type FileHandle, open, stat, truncate } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';

import { type Listed, receive } from '#agent/bundle/fetch-listed.ts';
import { objectBytes } from '#agent/bundle/fetch-object.ts';
import { storedBytes, type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import type { LocalFile } from '#agent/bundle/shared-object.ts';
import type { FileDelivery } from '#contract/agent/agent-link.ts';
import { readRange } from '#contract/gguf/gguf-writer.ts';
import type { HashedRange, SlicePart } from '#contract/gguf/slice-plan.ts';
import type { SignedRequest } from '#contract/primitives.ts';
import { ChunkError, listOfFixedChunks, maxListBytes } from '#runtime/chunks/chunk-list.ts';
import { type ChunkSource, fetchChunks } from '#runtime/chunks/fetch-chunks.ts';
import { withPageEviction } from '#agent/bulk/paced.ts';

/** Writes a model file, or a slice of one. A partial file is continued after its last intact part. */

/** Must equal the chunk size with which the grid computed the hashes. */
const CHUNK_BYTES = 8 * 1024 * 1024;

interface Target {
  readonly path: string;
  readonly transfer: Transfer;
  /** Receives the number of bytes that the file has. */
  readonly onProgress: (bytes: number) => void;
}

type Write = (pieces: AsyncIterable<Uint8Array>) => Promise<void>;

export async function sizeOf(file: string): Promise<number> {
  return (await stat(file).catch(() => null))?.size ?? 0;
}

/** The chunk list of a file of this stored model. @throws TransferError */
export async function listedModel(model: string, { chunks, size }: Omit<FileDelivery, 'get'>, transfer: Transfer): Promise<Listed> {
  const hashes = chunks.size > maxListBytes(size) ? Buffer.alloc(0) : await buffer(objectBytes(chunks, transfer));
  try {
    // Only objects of one scope share chunks. Models get a scope of their own, apart from the data of all tenants.
    return { list: listOfFixedChunks(hashes, size, CHUNK_BYTES), scope: 'models', use: { model } };
  } catch (error) {
    throw error instanceof ChunkError ? new TransferError(error.message) : error;
  }
}

/** Downloads a whole file of a model, which peers read through `file`. @throws TransferError if a chunk does not match its hash */
export async function fetchModelFile(
  model: string,
  order: FileDelivery & { sha256: string },
  file: LocalFile,
  target: Target,
): Promise<void> {
  const listed = await listedModel(model, order, target.transfer);
  const chunks = Array.from({ length: listed.list.length }, (_, n) => listed.list.at(n) ?? []).flat();
  await complete(target, chunks, (_, start, write) =>
    receive({ body: order, listed, file, span: { start, end: order.size } }, target.transfer, write),
  );
}

/** Makes a file of generated parts and of ranges of a stored model. @throws TransferError if a range does not match its hash */
export function fetchRanges(parts: readonly SlicePart[], get: SignedRequest, target: Target): Promise<void> {
  return complete(target, parts, (rest, _, write) => write(contentOf(rest, get, target.transfer)));
}

/** @param fetch gets the parts that the file lacks, and the size of the others */
async function complete(
  { path, onProgress, transfer }: Target,
  parts: readonly SlicePart[],
  fetch: (rest: readonly SlicePart[], size: number, write: Write) => Promise<void>,
): Promise<void> {
  await using file = await open(path, 'a+', 0o600);
  const done = await countIntactParts(file, parts, transfer.signal);
  let size = parts.slice(0, done).reduce((sum, part) => sum + part.size, 0);
  // By path: Windows refuses to truncate through a handle that was opened for appending.
  await truncate(path, size);
  onProgress(size);
  await fetch(parts.slice(done), size, async (pieces) => {
    for await (const bytes of withPageEviction(transfer, pieces, [path])) {
      await file.writeFile(bytes).catch((cause: unknown) => {
        throw new TransferError('the model cannot be written', { cause });
      });
      onProgress((size += bytes.length));
    }
  });
  await file.sync();
}

function hasHash(bytes: Uint8Array, { sha256 }: HashedRange): boolean {
  return createHash('sha256').update(bytes).digest('hex') === sha256;
}

/** The number of leading parts that the file holds. */
async function countIntactParts(file: FileHandle, parts: readonly SlicePart[], signal: AbortSignal): Promise<number> {
  let position = 0;
  for (const [index, part] of parts.entries()) {
    signal.throwIfAborted();
    const { buffer: bytes, bytesRead } = await file.read(Buffer.alloc(part.size), 0, part.size, position);
    if (bytesRead < part.size) return index;
    if (!('sha256' in part ? hasHash(bytes, part) : bytes.equals(await readRange(part, 0, part.size)))) return index;
    position += part.size;
  }
  return parts.length;
}

/** Yields the bytes of each part. */
async function* contentOf(parts: readonly SlicePart[], get: SignedRequest, transfer: Transfer): AsyncGenerator<Uint8Array> {
  const what = 'the model';
  const origin: ChunkSource = { read: (start, end, signal) => storedBytes(get, { start, end }, what, { ...transfer, signal }) };
  const downloads = fetchChunks(
    parts.filter((part) => 'sha256' in part),
    { origin, signal: transfer.signal },
  );
  try {
    for (const part of parts) {
      const next =
        'sha256' in part ? await downloads.next() : { done: false as const, value: { bytes: await readRange(part, 0, part.size) } };
      if (next.done === true) throw new Error('a range of the model was not downloaded');
      yield next.value.bytes;
    }
  } catch (error) {
    throw error instanceof ChunkError ? new TransferError(`${what}: ${error.message}`) : error;
  } finally {
    await downloads.return(undefined);
  }
}
