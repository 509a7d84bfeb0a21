import { open, rm } from 'node:fs/promises';
import { promisify } from 'node:util';
import { zstdCompress } from 'node:zlib';
import { Readable } from 'node:stream';

import type { FileEntry } from '../files/file-set.ts';
import { sha256Hex } from '../identity/digest.ts';
import { HEADER_BYTES, MAGIC, MAX_COMPRESSED_MANIFEST_BYTES, MAX_LOCK_BYTES, PACK_BYTES } from './archive.ts';
import { contentsOf, encodeManifest, entryError, EnvironmentError, type Manifest, totalSize } from './manifest.ts';

/** The size limit of an object. */
export const MAX_ARCHIVE_BYTES = 1024 ** 4;
/** How many packs are compressed at once. A pack is `PACK_BYTES` of the concatenated file contents. */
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
}

type ReadContents = (file: FileEntry) => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

const compress = (bytes: Buffer): Promise<Buffer> => promisify(zstdCompress)(bytes, { chunkSize: PACK_BYTES });

async function* packsOf(contents: readonly FileEntry[], read: ReadContents): AsyncGenerator<Buffer> {
  let pack = Buffer.allocUnsafe(PACK_BYTES);
  let filled = 0;
  for (const file of contents) {
    let size = 0;
    for await (const chunk of read(file)) {
      if ((size += chunk.length) > file.size) break;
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
    if (size !== file.size) throw entryError(file.path, 'the file changed while it was packed');
  }
  if (filled > 0) yield pack.subarray(0, filled);
}

/** Later packs are read and compressed while the earlier ones are written. */
function compressed(packs: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  return Readable.from(packs, { highWaterMark: 1 }).map(compress, { concurrency: PARALLEL_PACKS });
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
  { output, lock = '' }: ArchiveTarget,
): Promise<PackedEnvironment> {
  const text = encodeManifest(manifest);
  const frame = await compress(text);
  if (frame.length > MAX_COMPRESSED_MANIFEST_BYTES) throw new EnvironmentError('its list of files is too large');
  const contents = contentsOf(manifest.entries);
  const packs = Math.ceil(totalSize(contents) / PACK_BYTES);
  const lockBytes = Buffer.byteLength(lock);
  if (lockBytes > MAX_LOCK_BYTES) throw new EnvironmentError(`its lock has more than ${MAX_LOCK_BYTES} bytes`);
  const head = Buffer.alloc(HEADER_BYTES + frame.length + 4 * packs + lockBytes);
  const handle = await open(output, 'w');
  try {
    await handle.writeFile(head);
    let size = head.length;
    let indexAt = HEADER_BYTES + frame.length;
    for await (const pack of compressed(packsOf(contents, read))) {
      if ((size += pack.length) > MAX_ARCHIVE_BYTES) {
        throw new EnvironmentError(`it has more than ${MAX_ARCHIVE_BYTES / 1024 ** 3} GiB after compression`);
      }
      indexAt = head.writeUInt32LE(pack.length, indexAt);
      await handle.writeFile(pack);
    }
    head.write(MAGIC);
    for (const [n, field] of [frame.length, packs, lockBytes].entries()) head.writeUInt32LE(field, MAGIC.length + 4 * n);
    head.set(frame, HEADER_BYTES);
    head.write(lock, indexAt);
    await handle.write(head, { position: 0 });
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
