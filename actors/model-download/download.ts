import { createReadStream } from 'node:fs';
import { mkdir, open, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { Sha256 } from '#contract/primitives.ts';
import { hashStream } from '#runtime/objects/stream-hash.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { download as downloadSpan, type RangeRequest, retryRequest } from '#runtime/net/resumable.ts';

import { get, type HttpSession, retryPolicy } from './http-requests.ts';

export interface Download extends HttpSession {
  readonly url: string;
  /** The partial file. A later call resumes it. */
  readonly part: string;
  /** The expected hash, if the user gave one. */
  readonly sha256: string | undefined;
  /**
   * The disk space that is missing for the rest of the file, in bytes; 0 if it fits. Checked again as the file grows, because others use
   * the disk too.
   */
  readonly missingSpace: (received: number, size: number) => Promise<number>;
  readonly onProgress: (received: number, size: number) => void;
  /** Checks the bytes received so far, every 8 MiB. A GridError ends the download. */
  readonly inspect?: (received: number) => Promise<void>;
  /** The most bytes that one request asks for. Default: 1 GiB. */
  readonly rangeBytes?: number;
}

/** What the server reports about a file. A download is resumed only while this stays the same. */
const Remote = z.strictObject({ url: z.string(), etag: z.string(), size: z.number().int().positive(), sha256: Sha256.optional() });
export type Remote = z.infer<typeof Remote>;

const CHECK_EVERY_BYTES = 8 * 1024 ** 2;
/** The CDN of Hugging Face answers 400 to a request for the whole of a very large file (huggingface/huggingface_hub#2991). */
const RANGE_BYTES = 1024 ** 3;
const MAX_RESTARTS = 5;

/** The server answers a request for the rest with a whole file, which may be a different file. */
class CannotResume extends GridError {}

/** Asks for a file's size and identity. @throws GridError MODEL_FAILED */
export function probe(session: HttpSession, url: string): Promise<Remote> {
  return retryRequest(retryPolicy(session), async ({ signal }) => {
    const { response, sha256 } = await get(session, url, { range: 'bytes=0-0' }, signal);
    await response.body?.cancel();
    const size = Number(/\/(\d+)$/.exec(response.headers.get('content-range') ?? '')?.[1] ?? response.headers.get('content-length'));
    if (!Number.isSafeInteger(size) || size <= 0) throw new GridError('MODEL_FAILED', 'the server does not report the size of the file');
    // The URL that a redirect led to may hold a signature that expires, so each request starts at the given one.
    return { url, etag: response.headers.get('etag') ?? '', size, ...(sha256 === undefined ? {} : { sha256 }) };
  });
}

/**
 * Downloads a file. It resumes after network and server errors, and across restarts. The size and the SHA-256 are checked at the end.
 *
 * @param known the result of an earlier `probe`
 * @throws GridError MODEL_FAILED, TOO_LARGE or HASH_MISMATCH; the partial file stays for the next call unless its hash was wrong
 */
export async function download(wanted: Download, known?: Remote): Promise<{ sha256: string; size: number }> {
  const { part } = wanted;
  await mkdir(path.dirname(part), { recursive: true, mode: 0o700 });
  const remote = known ?? (await probe(wanted, wanted.url));
  if (wanted.sha256 !== undefined && remote.sha256 !== undefined && wanted.sha256 !== remote.sha256) {
    throw new GridError('HASH_MISMATCH', `the server's file has a different SHA-256: ${remote.sha256}`, { path: 'sha256' });
  }
  const resumes = await isSameFile(part, remote);
  if (!resumes) await deletePartialFile(part);
  const received = await bytesIn(part);
  wanted.onProgress(received, remote.size);
  await checkSpace(wanted, received, remote.size);
  if (!resumes) await writeFile(recordOf(part), JSON.stringify(remote), { mode: 0o600 });
  for (let restarts = 0; ; restarts += 1) {
    try {
      await appendRemainder(wanted, remote);
      break;
    } catch (error) {
      if (!(error instanceof CannotResume) || restarts === MAX_RESTARTS) throw error;
      await truncate(part, 0);
    }
  }
  const sha256 = await hashOf(createReadStream(part, { highWaterMark: 1024 * 1024 }), wanted.signal);
  const expected = wanted.sha256 ?? remote.sha256;
  if (expected !== undefined && sha256 !== expected) {
    await deletePartialFile(part);
    throw new GridError('HASH_MISMATCH', `the file's SHA-256 is ${sha256}, expected ${expected}`, {
      path: 'sha256',
      fix: 'pull it again; if the error repeats, the source has a different file',
    });
  }
  return { sha256, size: remote.size };
}

/** Deletes a partial file and its record. */
export async function deletePartialFile(part: string): Promise<void> {
  await rm(part, { force: true });
  await rm(recordOf(part), { force: true });
}

export async function hashOf(bytes: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<string> {
  return (await hashStream(bytes, signal)).sha256;
}

function recordOf(part: string): string {
  return `${part}.json`;
}

async function isSameFile(part: string, remote: Remote): Promise<boolean> {
  // A process that was killed may have left an incomplete record.
  const known = Remote.safeParse(
    await readFile(recordOf(part), 'utf8')
      .then(JSON.parse)
      .catch(() => null),
  );
  if (!known.success) return false;
  const { url, etag, size } = known.data;
  // Without an etag it is unknown whether the rest belongs to the same file; the final hash would reveal that only at the end.
  return etag !== '' && etag === remote.etag && size === remote.size && url === remote.url;
}

async function bytesIn(part: string): Promise<number> {
  return stat(part).then(
    ({ size }) => size,
    () => 0,
  );
}

async function checkSpace({ missingSpace }: Download, received: number, size: number): Promise<void> {
  const missing = await missingSpace(received, size);
  if (missing === 0) return;
  throw new GridError('TOO_LARGE', `the file has ${size} bytes, and ${missing} more would have to be free on the grid's disk`, {
    fix: 'delete unused models with `corpgrid models rm`, or give the grid more disk space',
  });
}

export function truncatedDownloadError(): GridError {
  return new GridError('MODEL_FAILED', 'the server sends fewer bytes than it announced', { fix: 'pull it again later' });
}

async function appendRemainder(wanted: Download, { url, size, etag }: Remote): Promise<void> {
  const { part, onProgress, rangeBytes = RANGE_BYTES } = wanted;
  let received = await bytesIn(part);
  let checkAt = received + CHECK_EVERY_BYTES;
  // If the file was replaced, the server sends all of the new one. If-Range needs a strong etag.
  const ifSame = etag.startsWith('"') ? { 'if-range': etag } : {};
  const request: RangeRequest = async (range, signal, from) => {
    // A server without ranges ignores the bound, and its response is read to the end.
    const bounded = size - from > rangeBytes ? `${range}${from + rangeBytes - 1}` : range;
    const { response } = await get(wanted, url, { range: bounded, ...(from > 0 && ifSame) }, signal);
    if (response.status === 206 || from === 0) return response;
    await response.body?.cancel();
    throw new CannotResume('MODEL_FAILED', 'the connection keeps breaking, and the server cannot resume the download', {
      fix: 'download the file yourself and give the local file',
    });
  };
  await using file = await open(part, 'a', 0o600);
  try {
    for await (const chunk of downloadSpan(retryPolicy(wanted), request, { start: received, end: size, size })) {
      received += chunk.length;
      if (received > size) throw new GridError('MODEL_FAILED', 'the server sends more bytes than it announced');
      await file.writeFile(chunk);
      onProgress(received, size);
      if (received < checkAt) continue;
      await checkSpace(wanted, received, size);
      await wanted.inspect?.(received);
      checkAt = received + CHECK_EVERY_BYTES;
    }
    if (received < size) throw truncatedDownloadError();
    await file.sync();
  } catch (cause) {
    if (cause instanceof GridError || wanted.signal.aborted) throw cause;
    throw new GridError('MODEL_FAILED', `the download cannot be saved: ${messageOf(cause)}`, { fix: 'check the grid’s disk', cause });
  }
}
