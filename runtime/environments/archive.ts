import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { constants, createZstdDecompress, zstdDecompress, zstdDecompressSync } from 'node:zlib';

import { sha256Hex } from '../identity/digest.ts';
import {
  contentsOf,
  decodeDescription,
  decodeManifest,
  type Description,
  EnvironmentError,
  type Manifest,
  MAX_LINE_BYTES,
  MAX_MANIFEST_BYTES,
  MAX_TREE_BYTES,
  totalSize,
} from './manifest.ts';

/**
 * Reads the archive of an environment (docs/reference/file-formats.md). Its author may be hostile, so every size is checked before it is
 * used.
 *
 *   header     the magic, the size of the compressed manifest, the number of packs, and the size of the lock
 *   manifest   one zstd frame
 *   index      the compressed size of each pack; in format 2 also its `INDEX_FIELDS`
 *   lock       the builder's record of how to build the environment again; agents do not read it
 *   packs      the contents of the files as one stream, in zstd frames of PACK_BYTES, or in format 2 of at most that
 *
 * Numbers have 32 bits and are little-endian.
 */

export const PACK_BYTES = 2 * 1024 ** 2;
/** In format 2, any three neighbouring packs have more than PACK_BYTES. */
export const FORMATS = {
  1: { magic: 'corpgrid.env.v1\n', entryBytes: 4, maxPacks: MAX_TREE_BYTES / PACK_BYTES },
  2: { magic: 'corpgrid.env.v2\n', entryBytes: 28, maxPacks: (3 * MAX_TREE_BYTES) / PACK_BYTES },
} as const;
export type ArchiveFormat = keyof typeof FORMATS;
/** The offsets in an entry of format 2: the size of the pack's contents, the CRC-32 of its frame, and its `packKey`. */
export const INDEX_FIELDS = { size: 4, crc: 8, key: 12 } as const;
export const MAGIC_BYTES = 16;
export const HEADER_BYTES = MAGIC_BYTES + 12;
export const MAX_COMPRESSED_MANIFEST_BYTES = 32 * 1024 ** 2;
export const MAX_LOCK_BYTES = 4 * 1024 ** 2;
/** Data that does not compress grows a little. */
const MAX_COMPRESSED_PACK_BYTES = PACK_BYTES + 64 * 1024;
/** A frame may not make its reader allocate more than 8 MiB. */
const BOUNDED_WINDOW = { params: { [constants.ZSTD_d_windowLogMax]: 23 } };

/** An archive that can be read in parts. */
export interface ArchiveSource {
  readonly size: number;
  /** Passes exactly the bytes from `start` up to, but not including, `end` to `take`. Rejects with what `take` throws. */
  read(start: number, end: number, take: (chunk: Uint8Array) => Promise<void> | void): Promise<void>;
}

/** What an agent needs to find the files. */
export interface ArchiveHead {
  readonly format: ArchiveFormat;
  readonly compressedManifest: Uint8Array;
  readonly index: Uint8Array;
  readonly lockOffset: number;
  /** Where each pack starts, followed by the end of the archive. */
  readonly packOffsets: readonly number[];
  /** In format 2, the size of each pack's contents. */
  readonly packSizes?: readonly number[];
}

function damaged(cause?: unknown): EnvironmentError {
  return new EnvironmentError('its archive is damaged', { cause });
}

export async function readRange(source: ArchiveSource, start: number, end: number): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  if (start < end) await source.read(start, end, (chunk) => void chunks.push(chunk));
  return Buffer.concat(chunks);
}

/** @throws EnvironmentError */
export async function readHead(source: ArchiveSource): Promise<ArchiveHead> {
  const header = source.size < HEADER_BYTES ? Buffer.alloc(0) : await readRange(source, 0, HEADER_BYTES);
  const format = ([1, 2] as const).find((each) => FORMATS[each].magic === header.toString('latin1', 0, MAGIC_BYTES));
  if (format === undefined) throw new EnvironmentError('the object is not the archive of an environment');
  const { entryBytes, maxPacks } = FORMATS[format];
  const [manifestBytes = 0, packs = 0, lockBytes = 0] = [0, 4, 8].map((at) => header.readUInt32LE(MAGIC_BYTES + at));
  const lockOffset = HEADER_BYTES + manifestBytes + entryBytes * packs;
  let offset = lockOffset + lockBytes;
  const isBounded = manifestBytes > 0 && manifestBytes <= MAX_COMPRESSED_MANIFEST_BYTES && packs <= maxPacks;
  if (!isBounded || lockBytes > MAX_LOCK_BYTES || offset > source.size) throw damaged();
  const rest = await readRange(source, HEADER_BYTES, lockOffset);
  const packOffsets = [offset];
  const packSizes: number[] = [];
  for (let at = manifestBytes; at < rest.length; at += entryBytes) {
    const size = rest.readUInt32LE(at);
    if (size === 0 || size > MAX_COMPRESSED_PACK_BYTES) throw damaged();
    packOffsets.push((offset += size));
    if (format === 2) packSizes.push(rest.readUInt32LE(at + INDEX_FIELDS.size));
  }
  if (offset !== source.size || packSizes.some((size) => size === 0 || size > PACK_BYTES)) throw damaged();
  const compressedManifest = rest.subarray(0, manifestBytes);
  return { format, compressedManifest, index: rest.subarray(manifestBytes), lockOffset, packOffsets, ...(format === 2 && { packSizes }) };
}

/** Where each pack starts in the stream of contents, followed by the stream's size. @throws EnvironmentError if the packs do not fill it */
export function packStartsOf({ packOffsets, packSizes }: ArchiveHead, streamBytes: number): number[] {
  const starts = [0];
  for (let start = 0; start < streamBytes;)
    starts.push((start += packSizes?.[starts.length - 1] ?? Math.min(PACK_BYTES, streamBytes - start)));
  if (starts.length !== packOffsets.length || starts.at(-1) !== streamBytes) throw damaged();
  return starts;
}

/**
 * The id, the description and the lock of an archive. It does not parse the entries, so it blocks the event loop for no noticeable time.
 *
 * @throws EnvironmentError
 */
export async function readManifest(source: ArchiveSource): Promise<Description & { readonly id: string; readonly lock?: string }> {
  const { compressedManifest, lockOffset, packOffsets } = await readHead(source);
  const hash = createHash('sha256');
  const start: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of createZstdDecompress(BOUNDED_WINDOW).end(compressedManifest) as AsyncIterable<Buffer>) {
      if (size <= MAX_LINE_BYTES) start.push(chunk);
      if ((size += chunk.length) > MAX_MANIFEST_BYTES) throw new RangeError('the manifest is too large');
      hash.update(chunk);
    }
  } catch (cause) {
    throw damaged(cause);
  }
  const lock = (await readRange(source, lockOffset, packOffsets[0] ?? 0)).toString('utf8');
  return { id: hash.digest('hex'), ...decodeDescription(Buffer.concat(start)), ...(lock !== '' && { lock }) };
}

function decompressManifest(frame: Uint8Array): Buffer {
  try {
    return zstdDecompressSync(frame, { ...BOUNDED_WINDOW, maxOutputLength: MAX_MANIFEST_BYTES, chunkSize: PACK_BYTES });
  } catch (cause) {
    throw damaged(cause);
  }
}

/** The whole manifest, checked against the id and every rule of the format. It blocks for seconds on the largest. @throws EnvironmentError */
export function openManifest(head: ArchiveHead, id: string): Manifest {
  const bytes = decompressManifest(head.compressedManifest);
  if (sha256Hex(bytes) !== id) throw new EnvironmentError('its archive belongs to another environment');
  const manifest = decodeManifest(bytes);
  packStartsOf(head, totalSize(contentsOf(manifest.entries)));
  return manifest;
}

/** The contents of a pack, which must have `size` bytes. It is decompressed in Node's thread pool. @throws EnvironmentError */
export async function openPack(frame: Uint8Array, size: number): Promise<Buffer> {
  // With a spare byte the result fits one chunk, and is not copied.
  const options = { ...BOUNDED_WINDOW, maxOutputLength: size, chunkSize: PACK_BYTES + 1 };
  const bytes = await promisify(zstdDecompress)(frame, options).catch((cause: unknown) => Promise.reject(damaged(cause)));
  if (bytes.length !== size) throw damaged();
  return bytes;
}
