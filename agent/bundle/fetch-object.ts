import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, stat, type FileHandle } from 'node:fs/promises';
import { ReadableStream } from 'node:stream/web';

import { hasOtherBytes } from '#contract/agent/legacy/failure-texts.ts';
import type { Body, SignedRequest } from '#contract/primitives.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { STREAMED_BODY } from '#runtime/net/streamed-body.ts';

import { expectOk, persist, type Transfer, TransferError, type Try } from './transfer.ts';

/**
 * The timeout for the response to an upload. A store writes the object to disk first, which takes long for gigabytes and looks like a dead
 * connection, so the timeout grows with the size.
 */
const ANSWER_MS = { least: 10_000, most: 120_000 };
const SLOW_DISK_BYTES_PER_MS = 10_000;

/** Appends an object to an open file. Size and hash are checked while it streams; too many bytes end it at once. */
export async function appendObject(body: Body, file: FileHandle, transfer: Transfer): Promise<void> {
  const hash = createHash('sha256');
  let size = 0;
  async function take(chunk: Uint8Array): Promise<void> {
    size += chunk.length;
    if (size > body.size) throw new TransferError(`object ${body.sha256} is larger than the declared ${body.size} bytes`);
    hash.update(chunk);
    // Part of the chunk may have been written, so a retry cannot resume from here.
    await file.writeFile(chunk).catch((cause: unknown) => {
      throw new TransferError(`object ${body.sha256} cannot be written`, { cause });
    });
  }

  if (body.bytes !== undefined) await take(body.bytes);
  else if (body.get === undefined) throw new TransferError(`object ${body.sha256} has neither inline data nor a download URL`);
  else await download(body.get, `object ${body.sha256}`, { transfer, received: () => size, take });
  if (size !== body.size || hash.digest('hex') !== body.sha256) {
    throw new TransferError(`${hasOtherBytes(body.sha256)} (${size} of ${body.size})`, {
      failure: { code: 'damaged-object', object: body.sha256 },
    });
  }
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

/** Passes the bytes from `start` up to, but not including, `end` to `take`. The caller verifies them. */
export async function downloadRange(
  { sha256, get }: Body,
  { start, end }: { readonly start: number; readonly end: number },
  transfer: Transfer,
  take: (chunk: Uint8Array) => Promise<void> | void,
): Promise<void> {
  const what = `object ${sha256}`;
  if (get === undefined) throw new TransferError(`${what} has no download URL`);
  let size = 0;
  let refusal: { readonly error: unknown } | undefined;
  async function checkedTake(chunk: Uint8Array): Promise<void> {
    if ((size += chunk.length) > end - start) throw new TransferError(`${what}: the store sent more than the requested range`);
    try {
      await take(chunk);
    } catch (error) {
      refusal = { error };
      // Any other error would be retried.
      throw new TransferError(`${what} was not taken`);
    }
  }
  const ranged = { ...get, headers: { ...get.headers, range: `bytes=${start}-${end - 1}` } };
  await download(ranged, what, { transfer, received: () => size, take: checkedTake }).catch((error: unknown) => {
    throw refusal === undefined ? error : refusal.error;
  });
  if (size < end - start) throw new TransferError(`${what} is shorter than its declared size`);
}

interface Sink {
  readonly transfer: Transfer;
  readonly received: () => number;
  readonly take: (chunk: Uint8Array) => Promise<void>;
}

/** Resumes from the last received byte if the connection breaks. */
async function download({ method, url, headers }: SignedRequest, what: string, { transfer, received, take }: Sink): Promise<void> {
  // The body may itself be a range of a larger object.
  const [, first = '0', last = ''] = /^bytes=(\d+)-(\d+)$/.exec(headers['range'] ?? '') ?? [];
  await persist(transfer, async ({ signal, moved }) => {
    const from = received();
    if (last !== '' && Number(first) + from > Number(last)) return;
    const range: Record<string, string> = from === 0 ? {} : { range: `bytes=${Number(first) + from}-${last}` };
    const response = await pinnedFetch(new URL(url, transfer.gridUrl), { method, headers: { ...headers, ...range }, signal });
    // The connection broke after the last byte, so nothing is left to download.
    if (from > 0 && response.status === 416) {
      await response.body?.cancel();
      return;
    }
    await expectOk(response, what);
    if (from > 0 && response.status !== 206) {
      await response.body?.cancel();
      throw new TransferError(`${what}: the store cannot resume an interrupted download`);
    }
    for await (const chunk of response.body ?? []) {
      moved();
      await take(chunk);
    }
  });
}

export async function hashFile(file: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(file)) hash.update(chunk as Uint8Array);
  return hash.digest('hex');
}

/** Uploads a file with a presigned request. Repeating an upload is harmless. */
export async function uploadFile(file: string, put: SignedRequest, transfer: Transfer): Promise<void> {
  const { size } = await stat(file);
  await persist(transfer, async ({ signal, sent }) => {
    const headers = { ...put.headers, 'content-length': String(size) };
    const body = ReadableStream.from(readSending(file, size, sent));
    const response = await pinnedFetch(new URL(put.url, transfer.gridUrl), { method: put.method, headers, body, signal, ...STREAMED_BODY });
    await expectOk(response, 'upload of the output');
    await response.body?.cancel();
  });
}

async function* readSending(file: string, size: number, sent: Try['sent']): AsyncGenerator<Uint8Array> {
  for await (const chunk of createReadStream(file)) {
    sent();
    yield chunk as Uint8Array;
  }
  sent(Math.min(ANSWER_MS.most, ANSWER_MS.least + size / SLOW_DISK_BYTES_PER_MS));
}
