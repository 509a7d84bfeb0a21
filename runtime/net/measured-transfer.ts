import { ACCEPTS_BLOCKS, decodedBody, ENCODING_HEADER, IS_IN_BLOCKS, toBlocks, WINDOW_BYTES } from './deflate-blocks.ts';
import type { LinkSpeed } from './link-speed.ts';

/** The side of a client or an agent in one transfer: it measures the link, and compresses if that is slow. Without a link it does neither. */

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Compression could save only a few packets of a smaller body. */
const MIN_COMPRESSED_BYTES = 16 * 1024;

/** A clock that runs only while this process waits. The time in which it hashes or writes other transfers says nothing about the link. */
function waitedMs(): number {
  return (performance as { nodeTiming?: { idleTime: number } }).nodeTiming?.idleTime ?? performance.now();
}

/** `send` gets the body and its headers, and resolves when the server has answered. */
export async function measuredUpload<T>(
  link: Pick<LinkSpeed, 'shouldCompress' | 'record'> | undefined,
  { size, bytes }: { readonly size: number; readonly bytes: Bytes },
  send: (body: AsyncIterable<Uint8Array>, headers: Record<string, string>) => Promise<T>,
): Promise<{ readonly reply: T; readonly sentBytes: number }> {
  const compresses = size >= MIN_COMPRESSED_BYTES && link?.shouldCompress(size) === true;
  const since = waitedMs();
  let sent = 0;
  async function* counted(): AsyncGenerator<Uint8Array> {
    for await (const piece of compresses ? toBlocks(bytes) : bytes) {
      sent += piece.length;
      yield piece;
    }
  }
  const reply = await send(counted(), compresses ? IS_IN_BLOCKS : { 'content-length': String(size) });
  link?.record(sent, waitedMs() - since, size);
  return { reply, sentBytes: sent };
}

/** Create it just before the request is sent. */
export class MeasuredDownload {
  /** Further headers of the request. */
  readonly headers: Readonly<Record<string, string>>;
  readonly #link: LinkSpeed | undefined;
  readonly #size: number;
  #waitingSince = waitedMs();

  /** @param size the expected size of the response */
  constructor(link: LinkSpeed | undefined, size: number) {
    this.#link = link;
    this.#size = size;
    // During a long response, the server judges the link itself.
    this.headers =
      link !== undefined && size >= (link.shouldCompress(size) ? MIN_COMPRESSED_BYTES : 4 * WINDOW_BYTES) ? ACCEPTS_BLOCKS : {};
  }

  /** Inflates at most `maxBytes`. `onData` is called whenever bytes arrive, also within a compressed block. */
  read(headers: Pick<Headers, 'get'>, body: Bytes, maxBytes: number, onData?: () => void): AsyncIterable<Uint8Array> {
    return decodedBody(this.#timed(body, headers.get(ENCODING_HEADER) !== null, onData), headers.get(ENCODING_HEADER), maxBytes);
  }

  async *#timed(body: Bytes, isInBlocks: boolean, onData?: () => void): AsyncGenerator<Uint8Array> {
    let bytes = 0;
    let ms = 0;
    for await (const chunk of body) {
      bytes += chunk.length;
      ms += waitedMs() - this.#waitingSince;
      onData?.();
      yield chunk;
      this.#waitingSince = waitedMs();
    }
    this.#link?.record(bytes, ms, isInBlocks ? this.#size : bytes);
  }
}
