import { readSync, writeSync } from 'node:fs';

/** The source of a module's standard input. */
export interface ByteSource {
  /** Fills `into` from its start and returns the number of bytes, which is smaller than its length only at the end of the input. */
  read(into: Uint8Array): number;
}

export interface SeekableSource extends ByteSource {
  position(): number;
  seek(to: number): void;
}

/** The destination of a module's output. The bytes are the module's own memory, so `write` must copy them before it returns. */
export interface ByteSink {
  write(bytes: Uint8Array): void;
}

/** Whether a system call failed, for example because the disk is full, no descriptor is left or a file is missing. */
export function isSystemError(error: unknown): boolean {
  return error instanceof Error && 'syscall' in error;
}

/** Reads an open file on demand. It never passes on a short read, so the module sees the same reads on every machine. */
export function fileSource(descriptor: number): SeekableSource {
  let at = 0;
  return {
    read(into) {
      let filled = 0;
      while (filled < into.length) {
        const count = readSync(descriptor, into, filled, into.length - filled, at);
        if (count === 0) break;
        filled += count;
        at += count;
      }
      return filled;
    },
    position: () => at,
    seek(to) {
      at = to;
    },
  };
}

export function bytesSource(bytes: Uint8Array): ByteSource {
  let at = 0;
  return {
    read(into) {
      const part = bytes.subarray(at, at + into.length);
      into.set(part);
      at += part.length;
      return part.length;
    },
  };
}

/** Writes all bytes to a blocking descriptor, however few of them one system call takes. */
export function writeAll(descriptor: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) at += writeSync(descriptor, bytes, at, bytes.length - at);
}
