import { createHash } from 'node:crypto';
import { open, stat, type FileHandle } from 'node:fs/promises';
import { ReadableStream } from 'node:stream/web';

import { hasOtherBytes } from '#contract/agent/legacy/failure-texts.ts';
import type { Body, SignedRequest } from '#contract/primitives.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { writeChunks } from '#runtime/files/write-chunks.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { type Span, type Try, withRetries } from '#runtime/net/resumable.ts';
import { STREAMED_BODY } from '#runtime/net/streamed-body.ts';

import { expectOk, retryPolicy, storedBytes, type Transfer, TransferError } from './transfer.ts';

/**
 * The timeout for the response to an upload. A store writes the object to disk first, which takes long for gigabytes and looks like a dead
 * connection, so the timeout grows with the size.
 */
const ANSWER_MS = { least: 10_000, most: 120_000 };
const SLOW_DISK_BYTES_PER_MS = 10_000;
/** Little enough that a slow link sends it before the upload counts as stalled. */
const SEND_BYTES = 64 * 1024;

function bytesOf({ sha256, size, bytes, get }: Body, transfer: Transfer): AsyncIterable<Uint8Array> | Uint8Array[] {
  if (bytes !== undefined) return [bytes];
  if (get === undefined) throw new TransferError(`object ${sha256} has neither inline data nor a download URL`);
  // The body may itself be a range of a larger object.
  const first = /^bytes=(\d+)-/.exec(get.headers['range'] ?? '')?.[1];
  const span = first === undefined ? { start: 0, end: size, size } : { start: Number(first), end: Number(first) + size };
  return storedBytes(get, span, `object ${sha256}`, transfer);
}

/** The bytes of an object as they arrive. @throws TransferError at once for too many bytes, and at their end for another hash */
export async function* objectBytes(body: Body, transfer: Transfer): AsyncGenerator<Uint8Array> {
  const hash = createHash('sha256');
  let size = 0;
  for await (const chunk of bytesOf(body, transfer)) {
    size += chunk.length;
    if (size > body.size) throw new TransferError(`object ${body.sha256} is larger than the declared ${body.size} bytes`);
    hash.update(chunk);
    yield chunk;
  }
  if (size !== body.size || hash.digest('hex') !== body.sha256) {
    throw new TransferError(`${hasOtherBytes(body.sha256)} (${size} of ${body.size})`, {
      failure: { code: 'damaged-object', object: body.sha256 },
    });
  }
}

/** Appends an object to an open file. */
export async function appendObject(body: Body, file: FileHandle, transfer: Transfer): Promise<void> {
  await writeChunks(file, objectBytes(body, transfer)).catch((cause: unknown) => {
    const isWrite = cause instanceof Error && 'syscall' in cause;
    throw isWrite ? new TransferError(`object ${body.sha256} cannot be written`, { cause }) : cause;
  });
}

/** Downloads an object into a new file. After a failure the caller removes the file. */
export async function downloadTo(file: string, body: Body, transfer: Transfer, mode = 0o600): Promise<void> {
  const handle = await open(file, 'wx', mode);
  try {
    await appendObject(body, handle, transfer);
  } finally {
    await handle.close();
  }
}

/** Passes the bytes of a span to `take`. The caller verifies them. */
export async function downloadRange(
  { sha256, get }: Body,
  span: Span,
  transfer: Transfer,
  take: (chunk: Uint8Array) => Promise<void> | void,
): Promise<void> {
  const what = `object ${sha256}`;
  if (get === undefined) throw new TransferError(`${what} has no download URL`);
  let missing = span.end - span.start;
  for await (const chunk of storedBytes(get, span, what, transfer)) {
    missing -= chunk.length;
    await take(chunk);
  }
  if (missing > 0) throw new TransferError(`${what} is shorter than its declared size`);
}

export async function hashFile(file: string): Promise<string> {
  const { size } = await stat(file);
  const hash = createHash('sha256');
  for await (const chunk of diskFile(file, size).read(0, size)) hash.update(chunk);
  return hash.digest('hex');
}

/** Uploads a file with a presigned request. Repeating an upload is harmless. */
export async function uploadFile(file: string, put: SignedRequest, transfer: Transfer): Promise<void> {
  const { size } = await stat(file);
  await withRetries(retryPolicy(transfer), async (one) => {
    const headers = { ...put.headers, 'content-length': String(size) };
    const body = ReadableStream.from(readSending(file, size, one));
    const response = await pinnedFetch(new URL(put.url, transfer.gridUrl), {
      method: put.method,
      headers,
      body,
      signal: one.signal,
      ...STREAMED_BODY,
    });
    await expectOk(response, 'upload of the output');
    await response.body?.cancel();
  });
}

async function* readSending(file: string, size: number, one: Try): AsyncGenerator<Uint8Array> {
  for await (const chunk of diskFile(file, size).read(0, size)) {
    for (let at = 0; at < chunk.length; at += SEND_BYTES) {
      one.progressed();
      yield chunk.subarray(at, at + SEND_BYTES);
    }
  }
  one.progressed(Math.min(ANSWER_MS.most, ANSWER_MS.least + size / SLOW_DISK_BYTES_PER_MS));
}
