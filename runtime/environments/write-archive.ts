import { createHash } from 'node:crypto';
import { open, rm } from 'node:fs/promises';
import { promisify } from 'node:util';
import { crc32, zstdCompress } from 'node:zlib';
import { Readable } from 'node:stream';

import type { FileEntry } from '../files/file-entry.ts';
import { sha256Hex } from '../identity/digest.ts';
import {
  type ArchiveFormat,
  FORMATS,
  HEADER_BYTES,
  INDEX_FIELDS,
  MAGIC_BYTES,
  MAX_COMPRESSED_MANIFEST_BYTES,
  MAX_LOCK_BYTES,
  PACK_BYTES,
} from './archive.ts';
import { contentsOf, encodeManifest, entryError, EnvironmentError, type Manifest, totalSize } from './manifest.ts';
import { earlierPacks, groupsOf, packKey } from './reused-packs.ts';

/** The size limit of an object. */
export const MAX_ARCHIVE_BYTES = 1024 ** 4;
/** How many packs are compressed at once. A pack is up to `PACK_BYTES` of the concatenated file contents. */
const PARALLEL_PACKS = 4;

export interface PackedEnvironment {
  readonly id: string;
  /** The size of the archive. */
  readonly size: number;
  /** The number of regular files, and their total size. */
  readonly files: number;
  readonly bytes: number;
}

export interface ArchiveTarget {
  /** The file to write. */
  readonly output: string;
  /** How to build the environment again. It is stored in the archive, and does not change the id. */
  readonly lock?: string | undefined;
  /** Selects format 2, and names the archives whose packs are copied where they fit. */
  readonly earlier?: readonly string[] | undefined;
}

type ReadContents = (file: FileEntry) => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** `bytes` are the contents, or the frame once the pack is compressed. */
interface Pack {
  readonly key: string;
  readonly size: number;
  readonly bytes: Buffer;
  readonly isCompressed: boolean;
}

const compress = (bytes: Buffer): Promise<Buffer> => promisify(zstdCompress)(bytes, { chunkSize: PACK_BYTES });

/** Cuts a stream every `PACK_BYTES`. */
async function* inPacks(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  let pack = Buffer.allocUnsafe(PACK_BYTES);
  let filled = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      const part = chunk.subarray(at, at + PACK_BYTES - filled);
      pack.set(part, filled);
      at += part.length;
      if ((filled += part.length) < PACK_BYTES) continue;
      yield pack;
      pack = Buffer.allocUnsafe(PACK_BYTES);
      filled = 0;
    }
  }
  if (filled > 0) yield pack.subarray(0, filled);
}

async function* streamOf(files: readonly FileEntry[], read: ReadContents, verifies: boolean): AsyncGenerator<Uint8Array> {
  for (const file of files) {
    const hash = verifies ? createHash('sha256') : undefined;
    let size = 0;
    for await (const chunk of read(file)) {
      if ((size += chunk.length) > file.size) break;
      hash?.update(chunk);
      yield chunk;
    }
    if (size !== file.size || (hash && hash.digest('hex') !== file.sha256))
      throw entryError(file.path, 'the file changed while it was packed');
  }
}

/** A group's files are read only if the earlier archives lack one of its packs. */
async function* packsOf(groups: readonly (readonly FileEntry[])[], read: ReadContents, earlier?: readonly string[]): AsyncGenerator<Pack> {
  const find = earlier && (await earlierPacks(earlier));
  // After a first build, the hashes may come from a cache, and every later build would copy the pack of a damaged file.
  const verifies = earlier !== undefined && earlier.length > 0;
  for (const group of groups) {
    const groupBytes = totalSize(group);
    const describe = (n: number) => ({ key: find ? packKey(group, n) : '', size: Math.min(PACK_BYTES, groupBytes - n * PACK_BYTES) });
    let copied = 0;
    for (; copied * PACK_BYTES < groupBytes; copied++) {
      const bytes = await find?.(describe(copied).key);
      if (bytes === undefined) break;
      yield { ...describe(copied), bytes, isCompressed: true };
    }
    if (copied * PACK_BYTES >= groupBytes) continue;
    let n = 0;
    for await (const bytes of inPacks(streamOf(group, read, verifies))) {
      if (n >= copied) yield { ...describe(n), bytes, isCompressed: false };
      n += 1;
    }
  }
}

/** Later packs are read and compressed while the earlier ones are written. */
function compressed(packs: AsyncIterable<Pack>): AsyncIterable<Pack> {
  const compressOne = async (pack: Pack): Promise<Pack> =>
    pack.isCompressed ? pack : { ...pack, bytes: await compress(pack.bytes), isCompressed: true };
  return Readable.from(packs, { highWaterMark: 1 }).map(compressOne, { concurrency: PARALLEL_PACKS });
}

/** The bytes that precede the packs. */
function encodeHead(format: ArchiveFormat, compressedManifest: Uint8Array, index: Uint8Array, lock: Uint8Array): Buffer {
  const { magic, entryBytes } = FORMATS[format];
  const header = Buffer.alloc(HEADER_BYTES);
  header.write(magic);
  const fields = [compressedManifest.length, index.length / entryBytes, lock.length];
  for (const [n, field] of fields.entries()) header.writeUInt32LE(field, MAGIC_BYTES + 4 * n);
  return Buffer.concat([header, compressedManifest, index, lock]);
}

/**
 * Writes the archive of a manifest to the file `output`. The header is written last, so an interrupted archive is never valid.
 *
 * @param read may reuse the memory of a chunk for the next one
 * @throws EnvironmentError, or an error of the file system; `output` is then removed
 */
export async function writeArchive(
  manifest: Manifest,
  read: ReadContents,
  { output, lock = '', earlier }: ArchiveTarget,
): Promise<PackedEnvironment> {
  const text = encodeManifest(manifest);
  const frame = await compress(text);
  if (frame.length > MAX_COMPRESSED_MANIFEST_BYTES) throw new EnvironmentError('its list of files is too large');
  const contents = contentsOf(manifest.entries);
  const format = earlier === undefined ? 1 : 2;
  const groups = format === 1 ? [contents] : [...groupsOf(contents)];
  const packs = groups.reduce((sum, group) => sum + Math.ceil(totalSize(group) / PACK_BYTES), 0);
  const lockBytes = Buffer.byteLength(lock);
  if (lockBytes > MAX_LOCK_BYTES) throw new EnvironmentError(`its lock has more than ${MAX_LOCK_BYTES} bytes`);
  const { entryBytes } = FORMATS[format];
  const index = Buffer.alloc(entryBytes * packs);
  const handle = await open(output, 'w');
  try {
    let size = HEADER_BYTES + frame.length + index.length + lockBytes;
    await handle.writeFile(Buffer.alloc(size));
    let entry = index;
    for await (const pack of compressed(packsOf(groups, read, earlier))) {
      if ((size += pack.bytes.length) > MAX_ARCHIVE_BYTES) {
        throw new EnvironmentError(`it has more than ${MAX_ARCHIVE_BYTES / 1024 ** 3} GiB after compression`);
      }
      entry.writeUInt32LE(pack.bytes.length);
      if (format === 2) {
        entry.writeUInt32LE(pack.size, INDEX_FIELDS.size);
        entry.writeUInt32LE(crc32(pack.bytes), INDEX_FIELDS.crc);
        entry.write(pack.key, INDEX_FIELDS.key, 'hex');
      }
      entry = entry.subarray(entryBytes);
      await handle.writeFile(pack.bytes);
    }
    await handle.write(encodeHead(format, frame, index, Buffer.from(lock)), { position: 0 });
    const files = manifest.entries.filter((entry) => entry.type === 'file');
    return { id: sha256Hex(text), size, files: files.length, bytes: totalSize(files) };
  } catch (error) {
    // In a sandbox the file may be a mount point, which cannot be removed.
    await rm(output).catch(() => undefined);
    throw error;
  } finally {
    await handle.close();
  }
}
