import { stat } from 'node:fs/promises';
import { ReadableStream } from 'node:stream/web';

import { evictionOf, interruptible, throttled, throttledDiskWork, type Paced } from '#agent/bulk/paced.ts';
import { isChunkedUpload, OUTPUTS_CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import type { ObjectRef, SignedRequest } from '#contract/primitives.ts';
import type { ChunkList } from '#runtime/chunks/chunk-list.ts';
import { uploadChunks, type UploadRequest, type UploadState } from '#runtime/chunks/upload-chunks.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { Try, withRetries } from '#runtime/net/resumable.ts';
import { STREAMED_BODY } from '#runtime/net/streamed-body.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';

import { hashFile } from './fetch-object.ts';
import { DamagedFileError } from './file-snapshot.ts';
import { openOutput } from './output-parts.ts';
import { AddressError, expectOk, OutageError, retryPolicy, type Transfer } from './transfer.ts';

/**
 * The timeout for the response to an upload. A store writes the object to disk first, which takes long for gigabytes and looks like a dead
 * connection, so the timeout grows with the size.
 */
const RESPONSE_TIMEOUT_MS = { least: 10_000, most: 120_000 };
const SLOW_DISK_BYTES_PER_MS = 10_000;
/** The size of each piece of a request's body. A slow link must be able to send one before the upload counts as stalled. */
const SEND_BYTES = 64 * 1024;
const MAX_CACHED_CHUNK_LISTS = 16;

/** The chunk lists of the outputs that wait for their upload, by hash. A missing one is made again. */
const lists = new Map<string, ChunkList>();

async function splitIntoChunks(file: string, paced: Paced | undefined): Promise<{ readonly ref: ObjectRef; readonly list: ChunkList }> {
  const { describeChunks } = await import('#runtime/chunks/cut-chunks.ts');
  const content = await openOutput(file);
  return describeChunks(throttledDiskWork(paced, content.read(0, content.size), content.openedFiles));
}

/** Hashes a file that will be uploaded. The same pass makes the chunk list of a large one. */
export async function describeUpload(file: string, paced?: Paced): Promise<ObjectRef> {
  const { size } = await stat(file);
  if (size <= OUTPUTS_CHUNKED_ABOVE_BYTES) return { sha256: await hashFile(file, paced), size };
  const { ref, list } = await splitIntoChunks(file, paced);
  evictOldest(lists.set(ref.sha256, list), MAX_CACHED_CHUNK_LISTS);
  return ref;
}

/** Uploads a file with a presigned request. Repeating an upload is harmless, and a chunked one then continues. */
export async function uploadFile(file: string, put: SignedRequest, transfer: Transfer): Promise<void> {
  const tries = interruptible(transfer, 'upload', async function* (signal) {
    yield await upload(file, put, { ...transfer, signal });
  });
  while ((await tries.next()).done !== true);
}

/** Like `uploadFile`, for a result that has waited on the disk. @throws DamagedFileError if the file no longer has the signed bytes */
export async function uploadOutput(file: string, output: ObjectRef, put: SignedRequest, transfer: Transfer): Promise<void> {
  if ((await stat(file).catch(nullIfMissing))?.size !== output.size) throw new DamagedFileError(file);
  await uploadFile(file, put, transfer).catch(async (error: unknown) => {
    if (transfer.signal.aborted || error instanceof OutageError || error instanceof AddressError) throw error;
    const found = await describeUpload(file, transfer).catch(nullIfMissing);
    throw found?.sha256 === output.sha256 ? error : new DamagedFileError(file);
  });
}

async function upload(file: string, put: SignedRequest, transfer: Transfer): Promise<void> {
  const { pace } = transfer;
  const policy = retryPolicy(transfer);
  const content = await openOutput(file);
  const { size, openedFiles } = content;
  await using eviction = evictionOf(pace, openedFiles);

  async function send({ method, url, body }: UploadRequest, currentTry: Try): Promise<Response> {
    const sending = body && { body: ReadableStream.from(piecesOf(body, currentTry, pace)), ...STREAMED_BODY };
    const type = isChunkedUpload(put) ? { 'content-type': 'application/octet-stream' } : put.headers;
    const headers = body === undefined ? {} : { ...type, 'content-length': String(body.size) };
    const since = pace?.bulk.host.clock.now() ?? 0;
    const response = await pinnedFetch(new URL(url, transfer.gridUrl), { method, headers, signal: currentTry.signal, ...sending });
    await expectOk(response, 'upload of the output');
    pace?.bulk.recordUpload(body?.size ?? 0, pace.bulk.host.clock.now() - since);
    return response;
  }

  if (!isChunkedUpload(put)) {
    return withRetries(policy, async (currentTry) =>
      (await send({ ...put, body: { size, bytes: content.read(0, size) } }, currentTry)).body?.cancel(),
    );
  }
  const [sha256 = ''] = /[0-9a-f]{64}/.exec(put.url) ?? [];
  await uploadChunks({
    url: put.url,
    list: lists.get(sha256) ?? (await splitIntoChunks(file, transfer)).list,
    read: (start, end) => content.read(start, end),
    async send(request) {
      const currentTry = new Try(policy);
      try {
        return (await (await send(request, currentTry)).json()) as UploadState;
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

async function* piecesOf(
  { size, bytes }: NonNullable<UploadRequest['body']>,
  currentTry: Try,
  pace: Paced['pace'],
): AsyncGenerator<Uint8Array> {
  // Waiting for the bandwidth limit must not count as a stall.
  currentTry.suspend();
  for await (const chunk of throttled({ pace, signal: currentTry.signal }, 'upload', bytes)) {
    for (let at = 0; at < chunk.length; at += SEND_BYTES) {
      currentTry.progressed();
      yield chunk.subarray(at, at + SEND_BYTES);
    }
    currentTry.suspend();
  }
  currentTry.progressed(Math.min(RESPONSE_TIMEOUT_MS.most, RESPONSE_TIMEOUT_MS.least + size / SLOW_DISK_BYTES_PER_MS));
}
