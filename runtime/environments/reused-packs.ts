import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { crc32 } from 'node:zlib';

import type { FileEntry } from '../files/file-entry.ts';
import { type ArchiveSource, FORMATS, INDEX_FIELDS, PACK_BYTES, readHead, readRange } from './archive.ts';

/** In format 2, a pack depends only on the files near it, so a builder copies most packs from its earlier archives. */

/**
 * Cuts the files into groups that share a pack; a larger file is a group of its own. A group ends at the lowest hash in the second half
 * of its pack, so two lists soon have the same cuts again after a difference.
 */
export function* groupsOf(contents: readonly FileEntry[]): Generator<FileEntry[]> {
  for (let start = 0; start < contents.length;) {
    let end = start + 1;
    let lowest: string | undefined;
    for (let n = start, bytes = 0, file; (file = contents[n]) && (bytes += file.size) <= PACK_BYTES; n++) {
      if (lowest !== undefined && lowest < file.sha256) continue;
      end = n + 1;
      if (bytes > PACK_BYTES / 2) lowest = file.sha256;
    }
    yield contents.slice(start, end);
    start = end;
  }
}

/** Identifies the contents of a group's nth pack. */
export function packKey(group: readonly FileEntry[], n: number): string {
  const hash = createHash('sha256').update(`${n} ${group.map(({ sha256 }) => sha256).join('')}`);
  return hash.digest().toString('hex', 0, FORMATS[2].entryBytes - INDEX_FIELDS.key);
}

/** Resolves to the compressed pack with this key, if it is there and intact. */
type FindPack = (key: string) => Promise<Buffer | undefined>;

/** The packs of these archives. A file that cannot be read has none. */
export async function earlierPacks(files: readonly string[]): Promise<FindPack> {
  const packs = new Map<string, { source: ArchiveSource; start: number; end: number; crc: number }>();
  async function add(file: string): Promise<void> {
    const source: ArchiveSource = {
      size: (await stat(file)).size,
      async read(start, end, take) {
        for await (const chunk of createReadStream(file, { start, end: end - 1, highWaterMark: PACK_BYTES })) await take(chunk as Buffer);
      },
    };
    const { format, index, packOffsets } = await readHead(source);
    if (format !== 2) return;
    const { entryBytes } = FORMATS[format];
    for (let n = 0; n * entryBytes < index.length; n++) {
      const entry = Buffer.from(index.subarray(n * entryBytes, (n + 1) * entryBytes));
      const [start = 0, end = 0] = packOffsets.slice(n, n + 2);
      packs.set(entry.toString('hex', INDEX_FIELDS.key), { source, start, end, crc: entry.readUInt32LE(INDEX_FIELDS.crc) });
    }
  }
  for (const file of files) await add(file).catch(() => undefined);
  return async (key) => {
    const pack = packs.get(key);
    const frame = pack && (await readRange(pack.source, pack.start, pack.end).catch(() => undefined));
    return frame && crc32(frame) === pack?.crc ? frame : undefined;
  };
}
