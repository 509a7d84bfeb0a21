import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { GridError } from '#runtime/errors.ts';
import { type OpenFileSync, openSync } from '#runtime/files/file-platform.ts';

import type { FoundFile } from './walk-files.ts';

const PIECE_BYTES = 512 * 1024;

type Stored = Pick<FoundFile, 'path' | 'location' | 'size'> & Partial<Pick<FoundFile, 'modifiedMs'>>;

/** Bytes in memory, or the first `size` bytes of a file. With `modifiedMs`, the file must still have that time and that size. */
export type Part = Uint8Array | Stored;

export function changedError(name: string): GridError {
  return new GridError('CONFLICT', `${name} changed while it was packed`, { fix: 'submit again when nothing writes to it' });
}

const sizeOf = (part: Part): number => (part instanceof Uint8Array ? part.length : part.size);

/** @throws GridError CONFLICT if the file has changed */
export function openPart(part: Part): Omit<OpenFileSync, 'stat'> {
  if (part instanceof Uint8Array) return { read: (buffer, length, at) => (buffer.set(part.subarray(at, at + length)), length), close() {} };
  let opened: OpenFileSync;
  try {
    opened = openSync(part.location);
  } catch {
    throw changedError(part.path);
  }
  const { size, mtimeMs } = part.modifiedMs === undefined ? { size: part.size, mtimeMs: undefined } : opened.stat();
  if (size !== part.size || mtimeMs !== part.modifiedMs) {
    opened.close();
    throw changedError(part.path);
  }
  return {
    close: () => opened.close(),
    read(buffer, length, at) {
      const count = opened.read(buffer, length, at);
      if (count === 0) throw changedError(part.path);
      return count;
    },
  };
}

/** The parts end to end. Small ones share a piece, because each piece costs its reader more than a small file does. */
export function joinFiles(parts: readonly Part[]): ByteFile {
  return {
    size: parts.reduce((sum, part) => sum + sizeOf(part), 0),
    *read(start, end) {
      let offset = 0;
      let filled = 0;
      let left = end - start;
      let piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, left));
      for (const part of parts) {
        const from = Math.max(start - offset, 0);
        const to = Math.min(end - offset, sizeOf(part));
        offset += sizeOf(part);
        if (from >= to) continue;
        const opened = openPart(part);
        try {
          for (let at = from; at < to;) {
            const count = opened.read(piece.subarray(filled), Math.min(piece.length - filled, to - at), at);
            at += count;
            if ((filled += count) < piece.length) continue;
            yield piece;
            left -= filled;
            piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, left));
            filled = 0;
          }
        } finally {
          opened.close();
        }
      }
    },
  };
}
