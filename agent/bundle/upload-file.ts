import { statSync } from 'node:fs';
import { stat } from 'node:fs/promises';

import { evictionOf, interruptible, throttled, throttledDiskWork, type Paced } from '#agent/bulk/paced.ts';
import { isChunkedUpload, MAX_WHOLE_BYTES, MISMATCH_TRIES } from '#contract/data/uploads.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import type { ObjectRef, SignedRequest } from '#contract/primitives.ts';
import type { ChunkList } from '#runtime/chunks/chunk-list.ts';
import { freeBytes } from '#runtime/chunks/free-bytes.ts';
import { uploadChunks, type UploadRequest, type UploadState } from '#runtime/chunks/upload-chunks.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { createSha256 } from '#runtime/files/file-platform.ts';
import { fileChunks } from '#runtime/files/file-set-disk.ts';
import { measuredUpload } from '#runtime/net/measured-transfer.ts';
import { nodeRequest, type NodeRequestInit } from '#runtime/net/node-request.ts';
import { retryRequest, Try } from '#runtime/net/resumable.ts';
import { batchHead, batchLength } from '#runtime/chunks/object-batch.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { withRetries } from '#runtime/with-retries.ts';

import { hashFile } from './fetch-object.ts';
import { DamagedFileError } from './file-snapshot.ts';
import { MIN_PART_BYTES, openOutput, type WaitingOutput } from './output-parts.ts';
import { AddressError, expectOk, MismatchError, OutageError, retryPolicy, rethrowAsFailedFetch, type Transfer } from './transfer.ts';

/**
 * The timeout for the response to an upload. A store writes the object to disk first, which takes long for gigabytes and looks like a dead
 * connection, so the timeout grows with the size.
 */
const RESPONSE_TIMEOUT_MS = { least: 10_000, most: 120_000 };
const SLOW_DISK_BYTES_PER_MS = 10_000;
/** A slow link must be able to send a piece of a body before the upload counts as stalled. After one that was quick, the next is larger. */
const PIECE = { minBytes: 64 * 1024, maxBytes: 1024 ** 2, quickMs: 20 };
const MAX_CACHED_CHUNK_LISTS = 16;
/** The limit for all batches in memory. A further batch fails, and its outputs are then streamed from the disk. */
const MAX_HELD_BYTES = 128 * 1024 ** 2;

type RequestBody = NonNullable<UploadRequest['body']>;

let heldBytes = 0;
/** The chunk lists of the outputs that wait for their upload, by hash. A missing one is made again. */
const lists = new Map<string, ChunkList>();

async function splitIntoChunks(
  file: string | ByteFile,
  paced: Paced | undefined,
): Promise<{ readonly ref: ObjectRef; readonly list: ChunkList }> {
  const { describeChunks } = await import('#runtime/chunks/cut-chunks.ts');
  const content = await openOutput(file);
  return describeChunks(throttledDiskWork(paced, content.read(0, content.size), content.openedFiles));
}

/** Hashes a file that will be uploaded. The same pass makes the chunk list of a large one. */
export async function describeUpload(file: string | ByteFile, paced?: Paced): Promise<ObjectRef> {
  const { size } = typeof file === 'string' ? statSync(file) : file;
  if (size <= MIN_PART_BYTES && typeof file === 'string') return { sha256: await hashFile(file, paced), size };
  if (size <= MAX_WHOLE_BYTES) {
    const content = await openOutput(file);
    const hash = createSha256();
    for await (const piece of throttledDiskWork(paced, content.read(0, size), content.openedFiles)) hash.update(piece);
    return { sha256: hash.digest('hex'), size };
  }
  const { ref, list } = await splitIntoChunks(file, paced);
  evictOldest(lists.set(ref.sha256, list), MAX_CACHED_CHUNK_LISTS);
  return ref;
}

/** Uploads a file with a presigned request. Repeating an upload is harmless, and a chunked one then continues. */
export function uploadFile(file: string | ByteFile, put: SignedRequest, transfer: Transfer): Promise<void> {
  return whileAllowed(transfer, (allowed) => upload(file, put, allowed));
}

/** Like `uploadFile`, for a result that has waited on the disk. @throws DamagedFileError if the file no longer has the signed bytes */
export async function uploadOutput(file: string, output: ObjectRef, put: SignedRequest, transfer: Transfer): Promise<void> {
  if ((await stat(file).catch(nullIfMissing))?.size !== output.size) throw new DamagedFileError(file);
  async function recover(failure: unknown, failures: number): Promise<void> {
    if (transfer.signal.aborted || failure instanceof OutageError || failure instanceof AddressError) throw failure;
    const found = await describeUpload(file, transfer).catch(nullIfMissing);
    if (found?.sha256 !== output.sha256) throw new DamagedFileError(file);
    if (!(failure instanceof MismatchError) || failures === MISMATCH_TRIES) throw failure;
  }
  return withRetries(() => uploadFile(file, put, transfer), recover);
}

/** Uploads small outputs in one request. If that fails, `uploadOutput` finds out whether one of the files is damaged. */
export function uploadBatch(outputs: readonly WaitingOutput[], put: SignedRequest, transfer: Transfer): Promise<void> {
  const size = batchLength(outputs.map(({ output }) => output));
  return whileAllowed(transfer, async (allowed) => {
    try {
      if ((heldBytes += size) > MAX_HELD_BYTES) throw new Error('too many outputs wait for their upload');
      const batch = await readBatch(outputs);
      await sendWhole(put, () => ({ size: batch.length, bytes: [batch] }), allowed);
    } finally {
      heldBytes -= size;
    }
  });
}

/** The files are read first, because the journal removes that of an attempt which is stopped during the upload. */
async function readBatch(outputs: readonly WaitingOutput[]): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for (const { file, output } of outputs) {
    parts.push(batchHead(output));
    for await (const chunk of fileChunks(file, output.size)) parts.push(chunk);
  }
  const batch = Buffer.concat(parts);
  for (const part of parts) freeBytes(part);
  return batch;
}

async function whileAllowed(transfer: Transfer, run: (transfer: Transfer) => Promise<void>): Promise<void> {
  const tries = interruptible(transfer, 'upload', async function* (signal) {
    yield await run({ ...transfer, signal });
  });
  while ((await tries.next()).done !== true);
}

function sendWhole(put: SignedRequest, open: () => RequestBody, transfer: Transfer): Promise<void> {
  return retryRequest(retryPolicy(transfer), async (currentTry) => void (await send({ ...put, body: open() }, transfer, currentTry)));
}

/** Sends one request, and returns the text of its response. */
async function send(
  request: UploadRequest & Partial<Pick<SignedRequest, 'headers'>>,
  transfer: Transfer,
  currentTry: Try,
): Promise<string> {
  const { method, url, body, headers = { 'content-type': 'application/octet-stream' } } = request;
  const { pace, gridUrl } = transfer;
  async function exchange(init: NodeRequestInit): Promise<string> {
    const { signal } = currentTry;
    const response = await nodeRequest(new URL(url, gridUrl), { method, signal, ...init }).catch(rethrowAsFailedFetch(signal));
    await expectOk(response, 'upload of the output');
    return response.text();
  }
  if (body === undefined) return exchange({});
  const link = url.startsWith('/') ? pace?.bulk.linkFor(pace, 'upload') : undefined;
  const since = pace?.bulk.host.clock.now() ?? 0;
  const { reply, sentBytes } = await measuredUpload(link, body, (bytes, framing) =>
    exchange({ headers: { ...headers, ...framing }, body: piecesOf({ size: body.size, bytes }, currentTry, pace) }),
  );
  pace?.bulk.recordUpload(sentBytes, pace.bulk.host.clock.now() - since);
  return reply;
}

async function upload(file: string | ByteFile, put: SignedRequest, transfer: Transfer): Promise<void> {
  const { pace } = transfer;
  const policy = retryPolicy(transfer);
  const content = await openOutput(file);
  const { size, openedFiles } = content;
  await using eviction = evictionOf(pace, openedFiles);

  if (!isChunkedUpload(put)) return sendWhole(put, () => ({ size, bytes: content.read(0, size) }), transfer);
  const [sha256 = ''] = /[0-9a-f]{64}/.exec(put.url) ?? [];
  await uploadChunks({
    url: put.url,
    list: lists.get(sha256) ?? (await splitIntoChunks(file, transfer)).list,
    read: (start, end) => content.read(start, end),
    async send(request) {
      const currentTry = new Try(policy);
      try {
        return JSON.parse(await send(request, transfer, currentTry)) as UploadState;
      } finally {
        currentTry.end();
        await eviction?.countBytes(request.body?.size ?? 0);
      }
    },
    recover(error, failures) {
      transfer.signal.throwIfAborted();
      return policy.recover(error, failures);
    },
  });
  lists.delete(sha256);
}

async function* piecesOf({ size, bytes }: RequestBody, currentTry: Try, pace: Paced['pace']): AsyncGenerator<Uint8Array> {
  let pieceBytes = PIECE.minBytes;
  // Waiting for the bandwidth limit must not count as a stall.
  currentTry.suspend();
  for await (const chunk of throttled({ pace, signal: currentTry.signal }, 'upload', bytes)) {
    for (let at = 0; at < chunk.length;) {
      const since = performance.now();
      currentTry.progressed();
      yield chunk.subarray(at, (at += pieceBytes));
      pieceBytes = performance.now() - since < PIECE.quickMs ? Math.min(2 * pieceBytes, PIECE.maxBytes) : PIECE.minBytes;
    }
    currentTry.suspend();
  }
  currentTry.progressed(Math.min(RESPONSE_TIMEOUT_MS.most, RESPONSE_TIMEOUT_MS.least + size / SLOW_DISK_BYTES_PER_MS));
}
