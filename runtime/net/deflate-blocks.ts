import { GridError } from '../errors.ts';
import { fixedParts } from '../chunks/fixed-parts.ts';
import { oneAtATime } from '../one-at-a-time.ts';
import { LinkSpeed } from './link-speed.ts';

/**
 * The compression of files in transit. A body is a series of blocks, each with a head of 32 bits (little-endian): twice the length of what
 * follows, plus 1 if that is raw deflate. Unlike `Content-Encoding`, this passes incompressible blocks on at no cost, leaves the meaning
 * of `Range` alone, and lets the receiver limit the size. It uses deflate, which every client has.
 */

const NAME = 'deflate-blocks';
/** The header of a body that consists of blocks. */
export const ENCODING_HEADER = 'x-corpgrid-encoding';
export const IS_IN_BLOCKS = { [ENCODING_HEADER]: NAME };
/** The header of a request whose response may consist of blocks. */
export const ACCEPT_HEADER = 'x-corpgrid-accept';
export const ACCEPTS_BLOCKS = { [ACCEPT_HEADER]: NAME };
/** The limit of a block, before and after compression. */
export const BLOCK_BYTES = 256 * 1024;
/** A sender judges the link again after this many bytes. Socket buffers take the first few MiB at once on any link. */
export const WINDOW_BYTES = 16 * 1024 ** 2;
const HEAD_BYTES = 4;
/** Only the last block may be shorter, because each block costs the receiver more than a few bytes do. */
const MIN_BLOCK_BYTES = 4096;
/** A block is compressed if a sample of its bytes has less entropy than this many bits each. The step is prime, because records have fixed sizes. */
const SAMPLE = { maxBits: 7.2, step: 61, minBytes: 2048 };
/** With more blocks waiting, the processor is the limit. */
const MAX_WAITING_BLOCKS = 32;

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
type Headers = Readonly<Record<string, unknown>>;

/** Compression takes at most two of the four threads of Node's pool, which also reads and writes the files. */
const lanes = [oneAtATime(), oneAtATime()] as const;
let blockCount = 0;
let waitingBlocks = 0;

export const acceptsBlocks = (headers: Headers): boolean => headers[ACCEPT_HEADER] === NAME;

function zlib(method: 'deflateRaw' | 'inflateRaw', bytes: Uint8Array, size: number): Promise<Uint8Array> {
  const options = { chunkSize: size + 1024, ...(method === 'deflateRaw' ? { level: 1 } : { maxOutputLength: size }) };
  return new Promise((resolve, reject) => {
    process.getBuiltinModule('node:zlib')[method](bytes, options, (error, result) => (error === null ? resolve(result) : reject(error)));
  });
}

/** A trial with deflate would cost a JPEG file more than sending it does. */
function mayShrink(block: Uint8Array): boolean {
  const counts = new Uint32Array(256);
  const total = Math.max(SAMPLE.minBytes, Math.floor(block.length / SAMPLE.step));
  for (let n = 0; n < total; n++) {
    const byte = block[(n * SAMPLE.step) % block.length] ?? 0;
    counts[byte] = (counts[byte] ?? 0) + 1;
  }
  return counts.reduce((bits, count) => (count === 0 ? bits : bits - (count / total) * Math.log2(count / total)), 0) < SAMPLE.maxBits;
}

/** Null if the block is not worth compressing. */
async function deflated(block: Uint8Array): Promise<Uint8Array | null> {
  if (block.length < MIN_BLOCK_BYTES || waitingBlocks >= MAX_WAITING_BLOCKS || !mayShrink(block)) return null;
  const inTurn = lanes[(blockCount += 1) % 2 === 0 ? 0 : 1];
  waitingBlocks += 1;
  const result = await inTurn(() => zlib('deflateRaw', block, block.length)).catch(() => block);
  waitingBlocks -= 1;
  return result.length < block.length ? result : null;
}

/** Encodes a body. Blocks are compressed for as long as the consumer, which is the link, takes them slowly. */
export async function* toBlocks(source: Bytes): AsyncGenerator<Uint8Array> {
  const link = new LinkSpeed();
  let window = { bytes: 0, ms: 0 };
  async function* send(block: Uint8Array, compressing: Promise<Uint8Array | null> | null): AsyncGenerator<Uint8Array> {
    const bytes = (await compressing) ?? block;
    const head = Buffer.alloc(HEAD_BYTES);
    head.writeUInt32LE(2 * bytes.length + Number(bytes !== block));
    const since = performance.now();
    yield head;
    yield bytes;
    window.ms += performance.now() - since;
    if ((window.bytes += bytes.length) < WINDOW_BYTES) return;
    link.record(window.bytes, window.ms);
    window = { bytes: 0, ms: 0 };
  }
  // Each block is compressed while the previous one is sent.
  let previous: Bytes = [];
  let last: { readonly block: Uint8Array; readonly result: Promise<Uint8Array | null> } | undefined;
  for await (const block of fixedParts(source, BLOCK_BYTES)) {
    // The holes of a sparse file are long runs of equal blocks.
    const isRepeated = last !== undefined && Buffer.compare(last.block, block) === 0 && (await last.result) !== null;
    if (!isRepeated) last = link.isSlow ? { block, result: deflated(block) } : undefined;
    const next = send(block, last?.result ?? null);
    yield* previous;
    previous = next;
  }
  yield* previous;
}

/**
 * The bytes of a body with this value of `ENCODING_HEADER`. The source must not reuse its buffers.
 *
 * @throws GridError BAD_REQUEST if its blocks are malformed, or hold more than `maxBytes`
 */
export function decodedBody(source: AsyncIterable<Uint8Array>, encoding: unknown, maxBytes: number): AsyncIterable<Uint8Array> {
  if (encoding === undefined || encoding === null) return source;
  if (encoding === NAME) return fromBlocks(source, maxBytes);
  throw new GridError('BAD_REQUEST', `the only encoding is ${NAME}`, { path: ENCODING_HEADER });
}

async function* fromBlocks(source: AsyncIterable<Uint8Array>, maxBytes: number): AsyncGenerator<Uint8Array> {
  const malformed = (cause?: unknown): GridError =>
    new GridError('BAD_REQUEST', `the compressed body is malformed, or holds more than ${maxBytes} bytes`, { path: 'body', cause });
  const pieces: Uint8Array[] = [];
  let part: 'head' | 'plain' | 'deflated' = 'head';
  /** The bytes that the current part still lacks. */
  let missing = HEAD_BYTES;
  let left = maxBytes;
  let leftBeforeBlock = Infinity;
  let last: { readonly whole: Buffer; readonly block: Uint8Array } | undefined;
  for await (const chunk of source) {
    for (let at = 0; at < chunk.length;) {
      const piece = chunk.subarray(at, at + missing);
      at += piece.length;
      if (part === 'plain') yield piece;
      else pieces.push(piece);
      if ((missing -= piece.length) > 0) continue;
      const whole = Buffer.concat(pieces.splice(0));
      const limit = Math.min(BLOCK_BYTES, left);
      if (part === 'head') {
        missing = whole.readUInt32LE() >>> 1;
        part = whole.readUInt32LE() % 2 === 1 ? 'deflated' : 'plain';
        if (missing === 0 || missing > limit || leftBeforeBlock - left < MIN_BLOCK_BYTES) throw malformed();
        leftBeforeBlock = left;
        if (part === 'plain') left -= missing;
        continue;
      }
      if (part === 'deflated') {
        if (last?.whole.equals(whole) !== true)
          last = { whole, block: await zlib('inflateRaw', whole, limit).catch((cause: unknown) => Promise.reject(malformed(cause))) };
        const { block } = last;
        if (block.length <= whole.length || block.length > limit) throw malformed();
        left -= block.length;
        // A short block must not keep zlib's whole buffer alive.
        yield block.length < limit / 2 ? Buffer.from(block) : block;
      }
      part = 'head';
      missing = HEAD_BYTES;
    }
  }
  if (part !== 'head' || missing < HEAD_BYTES) throw malformed();
}
