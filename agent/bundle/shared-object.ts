import { EventEmitter, once } from 'node:events';

import type { ObjectUse } from '#contract/agent/peer-link.ts';

/** The bytes of an object on this machine's disk. */
export interface LocalFile {
  read(start: number, end: number): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /** Aborts before its files are deleted. */
  readonly removed?: AbortSignal;
}

export interface ObjectOfWork {
  readonly sha256: string;
  readonly size: number;
  readonly use: ObjectUse;
  /** Absent if the machine does not keep the object as it is. */
  readonly file?: LocalFile | undefined;
}

/** The newest bytes of a download that stay in memory. They cover all that may be unwritten: two batches, each with a chunk of 8 MiB. */
const RECENT_BYTES = 20 * 1024 ** 2;
/** Further readers wait, which bounds the memory of a machine that serves a whole site. */
const MAX_READERS = 16;

/** An object that this machine has or is downloading. Others can read it up to the last byte that has arrived. */
export class SharedObject {
  readonly sha256: string;
  readonly size: number;
  use: ObjectUse;
  /** Undefined once the object cannot be read any more. */
  file: LocalFile | undefined;
  position: number;
  isComplete = false;
  /** The newest pieces, which may not be in the file yet. */
  readonly #recent: { readonly offset: number; readonly bytes: Uint8Array }[] = [];
  readonly #events = new EventEmitter().setMaxListeners(0);
  #readers = 0;

  constructor({ sha256, size, use, file }: ObjectOfWork, position: number) {
    this.sha256 = sha256;
    this.size = size;
    this.use = use;
    this.file = file;
    this.position = position;
  }

  add(bytes: Uint8Array): void {
    if (this.file !== undefined) this.#recent.push({ offset: this.position, bytes });
    this.position += bytes.length;
    while (this.position - (this.#recent[1]?.offset ?? Infinity) >= RECENT_BYTES) this.#recent.shift();
    this.#events.emit('change');
  }

  /** The file has all bytes. */
  complete(): void {
    this.isComplete = true;
    this.#recent.length = 0;
  }

  /** Ends all reads. */
  close(): void {
    this.file = undefined;
    this.#recent.length = 0;
    this.#events.emit('change');
  }

  /** Waits for the bytes that have yet to arrive, and ends early if the object is closed. @throws what reading the file throws */
  async *read(start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    while (this.#readers >= MAX_READERS) await once(this.#events, 'readerLeft', { signal });
    this.#readers += 1;
    try {
      for (let at = start; at < end && this.file !== undefined;) {
        if (at >= this.position) {
          await once(this.#events, 'change', { signal });
          continue;
        }
        const piece = this.#recent.findLast(({ offset }) => offset <= at);
        const written = Math.min(end, this.#recent[0]?.offset ?? this.position);
        for await (const bytes of piece ? [piece.bytes.subarray(at - piece.offset, end - piece.offset)] : this.file.read(at, written)) {
          if (this.file === undefined) return;
          at += bytes.length;
          yield bytes;
        }
        if (piece === undefined && at < written) throw new Error(`the file of object ${this.sha256} is too short`);
      }
    } finally {
      this.#readers -= 1;
      this.#events.emit('readerLeft');
    }
  }
}
