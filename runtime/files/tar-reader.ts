import { createHash, type Hash } from 'node:crypto';

import { type EntryData, Parser } from 'tar';

import type { Spool } from './spool.ts';

const BLOCK_BYTES = 512;
const FILE_TYPES: ReadonlySet<string> = new Set(['File', 'OldFile', 'ContiguousFile']);

export interface TarListener {
  /** Comes before the entry's contents, so it can refuse them by throwing. A sparse file and an unknown type are `unreadable`. */
  onEntry(entry: EntryData, kind: 'file' | 'other' | 'unreadable'): void;
  /** The contents of a regular file are in the spool. */
  onFile(entry: EntryData, contents: { readonly start: number; readonly sha256: string }): void;
}

/** Reads an uncompressed tar archive into a spool, so that no name from the archive is created on this machine. */
export class TarReader {
  /** Whether the end mark has come. */
  hasEnded = false;
  readonly #spool: Spool;
  readonly #listener: TarListener;
  readonly #parser = new Parser({
    onwarn(code, message, { header }) {
      // Only the warning about an archive without entries has no header.
      if (header !== undefined) throw Object.assign(new Error(message), { tarCode: code });
    },
  });
  #file: { readonly entry: EntryData; readonly start: number; readonly hash: Hash } | undefined;
  #readBytes = 0;

  constructor(spool: Spool, listener: TarListener) {
    this.#spool = spool;
    this.#listener = listener;
  }

  /** Whether no entry is cut off. Some tools write neither the end mark nor the padding of the last file. */
  get isWhole(): boolean {
    return this.hasEnded || (this.#file === undefined && (this.#readBytes % BLOCK_BYTES === 0 || this.#parser.bodyRemain > 0));
  }

  /** Returns the bytes that follow the end mark. @throws what the listener throws, or an error with a `tarCode` if the archive is damaged */
  write(chunk: Uint8Array): Uint8Array {
    const parser = this.#parser;
    const before = this.#readBytes;
    this.#readBytes += chunk.length;
    parser.push(chunk);
    for (let event = parser.next(); event !== undefined; event = parser.next()) {
      if (event.type === 'end') this.hasEnded = true;
      else if (event.type === 'entry') this.#begin(event.entry);
      else if (event.type === 'body') this.#append(event.data);
    }
    return chunk.subarray(this.hasEnded ? Math.max(0, parser.offset - before) : chunk.length);
  }

  #begin(entry: EntryData): void {
    const isUnreadable = entry.ignore || entry.type === 'SparseFile' || entry.header.sparse;
    const kind = isUnreadable ? 'unreadable' : FILE_TYPES.has(entry.type) ? 'file' : 'other';
    this.#listener.onEntry(entry, kind);
    if (kind !== 'file') return;
    this.#file = { entry, start: this.#spool.size, hash: createHash('sha256') };
    this.#append(new Uint8Array());
  }

  #append(data: Uint8Array): void {
    if (this.#file === undefined) return;
    const { entry, start, hash } = this.#file;
    hash.update(data);
    this.#spool.write(data);
    if (this.#spool.size - start < entry.size) return;
    this.#file = undefined;
    this.#listener.onFile(entry, { start, sha256: hash.digest('hex') });
  }
}
