import { closeSync, createReadStream, fstatSync, openSync, readSync } from 'node:fs';
import { pipeline } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';

import { CHUNK_BYTES } from './read-file.ts';

/** Decompresses the layer of an image. Registries often state the wrong media type, so the first bytes decide. */

const ZSTD_MAGIC = 0xfd2fb528;
/** The first of 16 magic numbers. */
const SKIPPABLE_MAGIC = 0x184d2a50;
const RLE_BLOCK = 1;

/** The compression of the data that starts with these bytes; null for none. */
export function compressionOf(start: Buffer): 'gzip' | 'zstd' | null {
  if (start.length < 4) return null;
  if (start.readUInt16BE() === 0x1f8b) return 'gzip';
  return start.readUInt32LE() === ZSTD_MAGIC || isSkippable(start.readUInt32LE()) ? 'zstd' : null;
}

function isSkippable(magic: number): boolean {
  return magic >= SKIPPABLE_MAGIC && magic < SKIPPABLE_MAGIC + 16;
}

function readAt(descriptor: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length);
  return bytes.subarray(0, readSync(descriptor, bytes, 0, length, position));
}

/**
 * The headers and blocks of a zstd file (RFC 8878), so that no chunk spans two frames. Node's decoder silently ends at a frame boundary
 * inside a chunk, and `zstd:chunked` layers have a frame for each file. It also accepts a frame that is cut off.
 */
function* zstdPieces(file: string): Generator<Buffer> {
  const descriptor = openSync(file, 'r');
  let position = 0;
  function take(length: number): Buffer {
    const bytes = readAt(descriptor, position, length);
    if (bytes.length < length) throw new Error('the zstd data is cut off');
    position += length;
    return bytes;
  }
  try {
    for (const { size } = fstatSync(descriptor); position < size;) {
      const magic = take(4);
      if (isSkippable(magic.readUInt32LE())) {
        const skipped = take(4).readUInt32LE();
        position += skipped;
        continue;
      }
      const flags = take(1).readUInt8();
      const isSingleSegment = (flags & 0x20) !== 0;
      const sizeBytes = flags >> 6 === 0 ? Number(isSingleSegment) : 1 << (flags >> 6);
      const dictionaryBytes = (1 << (flags & 3)) >> 1;
      yield Buffer.concat([magic, Buffer.of(flags), take(Number(!isSingleSegment) + dictionaryBytes + sizeBytes)]);
      for (let isLast = false; !isLast;) {
        const header = take(3);
        const fields = header.readUIntLE(0, 3);
        isLast = (fields & 1) === 1;
        const checksumBytes = isLast && (flags & 4) !== 0 ? 4 : 0;
        yield Buffer.concat([header, take((((fields >> 1) & 3) === RLE_BLOCK ? 1 : fields >> 3) + checksumBytes)]);
      }
    }
  } finally {
    closeSync(descriptor);
  }
}

/** The tar archive in a layer's file. An error of any stage ends the iteration. */
export function layerStream(file: string): AsyncIterable<Buffer> {
  const descriptor = openSync(file, 'r');
  const compression = compressionOf(readAt(descriptor, 0, 4));
  closeSync(descriptor);
  const options = { chunkSize: CHUNK_BYTES };
  if (compression === 'zstd') return pipeline(zstdPieces(file), createZstdDecompress(options), () => undefined);
  const raw = createReadStream(file, { highWaterMark: CHUNK_BYTES });
  return compression === 'gzip' ? pipeline(raw, createGunzip(options), () => undefined) : raw;
}
