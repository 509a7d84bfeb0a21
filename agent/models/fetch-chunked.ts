import { createHash } from 'node:crypto';
import { open, readFile, rm, stat, truncate, type FileHandle } from 'node:fs/promises';

import { appendObject } from '#agent/bundle/fetch-object.ts';
import { expectOk, persist, type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import type { FileDelivery } from '#contract/agent/agent-link.ts';
import type { Body } from '#contract/primitives.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';

/** Must equal the chunk size with which the grid computed the hashes. */
const CHUNK_BYTES = 8 * 1024 * 1024;
const HASH_BYTES = 32;
/** A chunk that fails its hash this often is corrupt at the source. */
export const MAX_DAMAGED_TRIES = 3;

/** The path of a partial download, and its name in errors. */
export interface Growing {
  readonly part: string;
  readonly what: string;
}

/**
 * Downloads a large file, or the rest of one. Each chunk is verified before it is kept.
 *
 * @throws TransferError if the bytes do not match their hashes
 */
export async function fetchChunked(
  order: FileDelivery,
  { part, what }: Growing,
  transfer: Transfer,
  onProgress: (received: number) => void,
): Promise<void> {
  const hashes = await fetchHashes(order, `${part}.hashes`, transfer);
  await fetchChunks(order, { part, hashes, what }, transfer, onProgress);
}

export async function sizeOf(file: string): Promise<number> {
  return stat(file).then(
    (s) => s.size,
    () => 0,
  );
}

async function fetchHashes({ chunks, size }: FileDelivery, file: string, transfer: Transfer): Promise<Uint8Array> {
  if (chunks.size !== Math.ceil(size / CHUNK_BYTES) * HASH_BYTES)
    throw new TransferError('the list of chunk hashes does not match the file');
  return fetchSmall(chunks, file, transfer);
}

/** Downloads a small object into memory, by way of the temporary `file`. */
export async function fetchSmall(body: Body, file: string, transfer: Transfer): Promise<Buffer> {
  await rm(file, { force: true });
  const handle = await open(file, 'wx', 0o600);
  try {
    await appendObject(body, handle, transfer);
  } finally {
    await handle.close();
  }
  const bytes = await readFile(file);
  await rm(file, { force: true });
  return bytes;
}

interface Target extends Growing {
  readonly hashes: Uint8Array;
}

/** Appends chunk by chunk; only whole, checked chunks stay in the file. */
async function fetchChunks(order: FileDelivery, target: Target, transfer: Transfer, onProgress: (received: number) => void): Promise<void> {
  const file = await open(target.part, 'a', 0o600);
  try {
    let damaged = 0;
    const before = await sizeOf(target.part);
    let received = before === order.size ? before : before - (before % CHUNK_BYTES);
    // By path: Windows refuses to truncate through a handle that was opened for appending.
    await truncate(target.part, received);
    onProgress(received);
    await persist(transfer, async ({ signal, moved }) => {
      if (received === order.size) return;
      const response = await pinnedFetch(new URL(order.get.url, transfer.gridUrl), {
        method: order.get.method,
        headers: { ...order.get.headers, range: `bytes=${received}-` },
        signal,
      });
      await expectOk(response, target.what);
      if (response.status !== 206 && received > 0) {
        await response.body?.cancel();
        throw new TransferError(`${target.what}: the store cannot resume an interrupted download`);
      }
      try {
        for await (const chunk of wholeChunks(response.body ?? [], moved)) {
          if (received >= order.size || !isWanted(chunk, target.hashes, received)) {
            damaged += 1;
            const message = `${target.what}: the chunk at byte ${received} does not match its hash`;
            throw damaged < MAX_DAMAGED_TRIES ? new Error(message) : new TransferError(message);
          }
          await writeChunk(file, chunk);
          received += chunk.length;
          onProgress(received);
        }
      } finally {
        await response.body?.cancel().catch(() => {});
      }
      if (received < order.size) throw new Error(`${target.what}: the connection ended too early`);
    });
    await file.sync();
  } finally {
    await file.close();
  }
}

export async function writeChunk(file: FileHandle, chunk: Uint8Array): Promise<void> {
  await file.writeFile(chunk).catch((cause: unknown) => {
    throw new TransferError('the model cannot be written', { cause });
  });
}

function isWanted(chunk: Uint8Array, hashes: Uint8Array, at: number): boolean {
  const from = (at / CHUNK_BYTES) * HASH_BYTES;
  return createHash('sha256')
    .update(chunk)
    .digest()
    .equals(hashes.subarray(from, from + HASH_BYTES));
}

/** Cuts a stream into chunks; the last one may be shorter. */
async function* wholeChunks(stream: AsyncIterable<Uint8Array> | Iterable<Uint8Array>, moved: () => void): AsyncGenerator<Uint8Array> {
  let pieces: Uint8Array[] = [];
  let length = 0;
  for await (const piece of stream) {
    moved();
    let rest = piece;
    while (length + rest.length >= CHUNK_BYTES) {
      const head = rest.subarray(0, CHUNK_BYTES - length);
      yield Buffer.concat([...pieces, head]);
      rest = rest.subarray(head.length);
      pieces = [];
      length = 0;
    }
    if (rest.length > 0) pieces.push(rest);
    length += rest.length;
  }
  if (length > 0) yield Buffer.concat(pieces);
}
