import { z } from 'zod';

import { createCodec } from './codec.ts';
import { BODY_BYTES, PREFIX_BYTES } from './large-message.ts';
import { MAX_DEPTH } from './message-size.ts';
import { LinkViolation } from './violation.ts';

/** The head is the message without its large byte arrays (the bodies), wrapped in an array, which adds one level of nesting. */
const MAX_PATH_DEPTH = MAX_DEPTH + 1;
const Path = z.array(z.union([z.string(), z.number().int().min(0)])).max(MAX_PATH_DEPTH);
const Head = z.tuple([z.unknown(), z.array(z.tuple([Path, z.number().int().min(BODY_BYTES)]))]);

/**
 * Reassembles a large message from its pieces; the inverse of `large-message.ts`. Bodies are written directly to their final buffers. A
 * peer can make it allocate only the announced size, which is at most `limit` and must fit the window.
 */
export class Assembly {
  /** Number of the message in its lane. */
  readonly number: number;
  /** The total size of the encoded message. */
  readonly total: number;
  /** The bytes received so far. */
  received = PREFIX_BYTES;
  #wrappedMessage: unknown[] | undefined;
  /** The buffers, which are filled in order: the head, then the bodies. */
  #targets: Uint8Array[];
  #targetIndex = 0;
  #targetOffset = 0;

  /** Reads the sizes from the first piece, which must then be passed to `add` without its first 8 bytes. Throws `LinkViolation`. */
  constructor(number: number, piece: Uint8Array, limit: number) {
    if (piece.length <= PREFIX_BYTES) throw new LinkViolation(`The first piece of a large message has only ${piece.length} bytes.`);
    const view = Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength);
    this.number = number;
    this.total = view.readUInt32BE(0);
    const head = view.readUInt32BE(4);
    if (this.total > limit) throw new LinkViolation(`A message of ${this.total} bytes is over the limit of ${limit}.`);
    if (head === 0 || PREFIX_BYTES + head > this.total) throw new LinkViolation(`A message of ${this.total} bytes has a head of ${head}.`);
    this.#targets = [new Uint8Array(head)];
  }

  /** Takes the next piece, and returns whether the message is complete. Throws `LinkViolation`. */
  add(piece: Uint8Array): boolean {
    if (piece.length === 0) throw new LinkViolation('A piece of a large message is empty.');
    this.received += piece.length;
    if (this.received > this.total) throw new LinkViolation(`A message of ${this.total} bytes has received ${this.received} bytes.`);
    let from = 0;
    while (from < piece.length) {
      const target = this.#targets[this.#targetIndex];
      if (target === undefined) throw new LinkViolation('A large message has more bytes than its head declares.');
      const part = piece.subarray(from, from + target.length - this.#targetOffset);
      target.set(part, this.#targetOffset);
      this.#targetOffset += part.length;
      from += part.length;
      if (this.#targetOffset < target.length) break;
      if (this.#targetIndex === 0) this.#decodeHead(target);
      this.#targetIndex += 1;
      this.#targetOffset = 0;
    }
    return this.received === this.total;
  }

  /** The message. It must be complete. */
  get message(): unknown {
    return this.#wrappedMessage?.[0];
  }

  #decodeHead(bytes: Uint8Array): void {
    const head = Head.safeParse(createCodec().decode(bytes));
    if (!head.success) throw new LinkViolation('The head of a large message is malformed.');
    const [message, bodyPositions] = head.data;
    const sum = bodyPositions.reduce((total, [, size]) => total + size, PREFIX_BYTES + bytes.length);
    if (sum !== this.total) throw new LinkViolation(`A large message of ${this.total} bytes declares bodies of ${sum} bytes.`);
    this.#wrappedMessage = [message];
    for (const [path, size] of bodyPositions) {
      const body = new Uint8Array(size);
      insertBody(this.#wrappedMessage, path, body);
      this.#targets.push(body);
    }
  }
}

/** Inserts a body, but only where the head has a null placeholder. */
function insertBody(root: unknown[], path: readonly (string | number)[], body: Uint8Array): void {
  let holder: unknown = root;
  for (const key of path.slice(0, -1)) holder = field(holder, key);
  const last = path.at(-1);
  if (last === undefined || field(holder, last) !== null) throw new LinkViolation('A large message has no field for one of its bodies.');
  (holder as Record<string | number, unknown>)[last] = body;
}

function field(holder: unknown, key: string | number): unknown {
  const fits = Array.isArray(holder) ? typeof key === 'number' : typeof key === 'string';
  if (typeof holder !== 'object' || holder === null || holder instanceof Uint8Array || !fits || !Object.hasOwn(holder, key))
    throw new LinkViolation('A large message names a field that does not exist.');
  return (holder as Record<string | number, unknown>)[key];
}
