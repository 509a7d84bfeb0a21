import { GridError } from '../errors.ts';
import type { ChunkList } from './chunk-list.ts';

/**
 * The sender's side of a chunked upload. The coordinator writes the object from its start to its end, takes what it can from the uploader's
 * earlier objects and from interrupted uploads, and asks for the rest. Each request is answered with an `UploadState`.
 *
 *   POST URL, the chunk list                  starts a session
 *   PUT  URL&session=S&offset=N, bytes        the start of the range that the session wants
 *   GET  URL&session=S                        waits a few seconds while the session is `working`
 *
 * The URL is signed, so the requests have no key. This code also runs in a browser.
 */

export type UploadState =
  /** The server waits for the bytes from `start` up to, but not including, `end`. */
  | { readonly state: 'wants'; readonly session: string; readonly start: number; readonly end: number }
  /** The server copies or flushes, and has written `position` bytes. */
  | { readonly state: 'working'; readonly session: string; readonly position: number }
  /** The session has ended, as it does when its coordinator restarts. A new one continues the upload. */
  | { readonly state: 'unknown' }
  /** The object is durable, has its SHA-256, and belongs to the uploader. */
  | { readonly state: 'stored' };

type Unfinished = Exclude<UploadState, { state: 'stored' }>;

/** The size limit of one PUT. A browser holds it in memory. */
export const MAX_PART_BYTES = 32 * 1024 ** 2;
/** The upload fails after this many consecutive responses that ask for no later bytes than before. */
const MAX_STALLED_RESPONSES = 16;

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface UploadRequest {
  readonly method: 'GET' | 'POST' | 'PUT';
  readonly url: string;
  /** Sent as `application/octet-stream`. It can be read once. */
  readonly body?: { readonly size: number; readonly bytes: Bytes };
}

export interface ChunkedUpload {
  /** The signed upload URL. It already has a query string. */
  readonly url: string;
  readonly list: ChunkList;
  /** Yields exactly these bytes of the object. Its errors end the upload. */
  readonly read: (start: number, end: number) => Bytes;
  /** Sends a request once, and rejects unless its status is 200. It detects stalls, and obeys the caller's signal. */
  readonly send: (request: UploadRequest) => Promise<UploadState>;
  /** As in `RetryPolicy`: resolves when the next request may be sent, or rejects to give up. */
  readonly recover: (error: unknown, failures: number) => Promise<void>;
  /** `position` includes the bytes that the grid had, and may fall after an outage. */
  readonly onProgress?: ((position: number) => void) | undefined;
}

/**
 * Uploads the chunks that the grid lacks, through any outage that `recover` waits for. The grid answers HASH_MISMATCH if the bytes have
 * changed since the list was made.
 *
 * @throws what `read` or `recover` throws; GridError UNREACHABLE if the grid makes no progress
 */
export async function uploadChunks({ url, list, read, send, recover, onProgress }: ChunkedUpload): Promise<void> {
  let farthestPosition = 0;
  let lastRequestedStart = 0;
  let failures = 0;
  let stalledResponses = 0;
  /** The errors of `read`, kept here because `send` wraps them in errors of its own. */
  const readErrors: unknown[] = [];

  async function* partOf(start: number, end: number): AsyncGenerator<Uint8Array> {
    // A transport may also throw its own error into this generator, at `yield`.
    let position = start;
    let isReading = true;
    try {
      for await (const piece of read(start, end)) {
        position += piece.length;
        isReading = false;
        yield piece;
        isReading = true;
        onProgress?.(position);
      }
    } catch (error) {
      if (isReading) readErrors.push(error);
      throw error;
    }
  }

  function requestFor(lastState: Unfinished): UploadRequest {
    if (lastState.state === 'unknown') return { method: 'POST', url, body: { size: list.bytes.length, bytes: [list.bytes] } };
    const ofSession = `${url}&session=${encodeURIComponent(lastState.session)}`;
    if (lastState.state === 'working') return { method: 'GET', url: ofSession };
    const start = lastState.start;
    const end = Math.min(lastState.end, lastState.start + MAX_PART_BYTES);
    return { method: 'PUT', url: `${ofSession}&offset=${start}`, body: { size: end - start, bytes: partOf(start, end) } };
  }

  let lastState: Unfinished = { state: 'unknown' };
  for (;;) {
    let answer: UploadState;
    try {
      answer = await send(requestFor(lastState));
    } catch (error) {
      if (readErrors.length > 0) throw readErrors[0];
      // BUSY only asks the client to wait, so it does not count as a failure.
      await recover(error, error instanceof GridError && error.code === 'BUSY' ? Math.max(1, failures) : (failures += 1));
      // Only the grid knows how much of the part has arrived.
      if (lastState.state === 'wants') lastState = { state: 'working', session: lastState.session, position: lastState.start };
      continue;
    }
    if (answer.state === 'stored') break;
    lastState = answer;
    const position = lastState.state === 'unknown' ? 0 : lastState.state === 'wants' ? lastState.start : lastState.position;
    // A session that fails at the same byte each time must not count as progress.
    if (position > farthestPosition) {
      farthestPosition = position;
      failures = 0;
    }
    if (lastState.state === 'working') {
      onProgress?.(position);
      continue;
    }
    stalledResponses = position > lastRequestedStart ? 0 : stalledResponses + 1;
    if (lastState.state === 'wants') lastRequestedStart = position;
    if (stalledResponses > MAX_STALLED_RESPONSES) {
      throw new GridError('UNREACHABLE', `the upload does not get past byte ${farthestPosition}`, {
        fix: "try again; if it fails again, check the coordinator's log, and that no proxy limits the size of requests",
      });
    }
  }
  onProgress?.(list.size);
}
