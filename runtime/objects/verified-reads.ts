import { Readable } from 'node:stream';

import { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import { StreamHash } from './stream-hash.ts';
import { joinChunks } from '../chunks/fixed-parts.ts';
import { boundsOf } from './validation.ts';
import type { ByteRange, ObjectReader, Objects } from './objects.ts';

/** An object up to this size is checked before any of it is returned, so that an HTTP route can still answer with an error. */
export const MAX_BUFFERED_BYTES = 4 * 1024 ** 2;

/**
 * An object up to this size is hashed even when a small range is read. Shards read many small files as ranges of one larger object, and
 * hashing that for each file would take quadratic time.
 */
const ALWAYS_CHECKED_BYTES = 64 * 1024;

/** The stored bytes do not have the object's hash. For clients the object is missing: the fix is the same. */
export class DamagedObject extends GridError {
  constructor(sha256: string) {
    super('OBJECT_MISSING', `object ${sha256} is damaged in the store: its bytes do not match its SHA-256`, {
      fix: 'submit the job or upload the file again; an admin can check the whole store with `corpgrid objects verify`',
    });
  }
}

export type ObjectHealth = 'intact' | 'damaged' | 'missing';

/**
 * The store that the coordinator reads from. A damaged object is quarantined when it is found: that read fails with `DamagedObject`, and
 * later reads find the object missing until it is uploaded again.
 */
export function withVerifiedReads(objects: Objects, log: Pick<Log, 'error'>): Objects {
  async function onDamaged(sha256: string): Promise<void> {
    try {
      // The first read may have been corrupted in transit, or an upload may have replaced the copy since.
      if (await objects.verify(sha256)) return;
      await objects.quarantine(sha256);
      log.error({ sha256 }, 'a damaged object was quarantined');
    } catch (error) {
      log.error({ sha256, error }, 'a damaged object could not be quarantined');
    }
  }
  return {
    ...objects,
    openUnchecked: (sha256, range) => objects.open(sha256, range),
    open: (sha256, range) => openVerified(objects, sha256, { range, onDamaged }),
  };
}

interface VerifiedOpen {
  readonly range?: ByteRange | undefined;
  /** Runs before the read fails. */
  readonly onDamaged?: (sha256: string) => Promise<void>;
}

/**
 * `Objects.open` with a check of the hash. The stream of a large object withholds its last chunk until the hash matches, so a damaged
 * object is never delivered in full. A partial range is returned unchecked if the object exceeds `MAX_BUFFERED_BYTES`, or exceeds both
 * `ALWAYS_CHECKED_BYTES` and four times the range. Its reader knows the hash of that range.
 *
 * @throws DamagedObject from this call for a small object, and from the stream for a large one
 */
export async function openVerified(
  objects: Pick<Objects, 'open' | 'head'>,
  sha256: string,
  { range, onDamaged }: VerifiedOpen = {},
): ReturnType<Objects['open']> {
  if (range !== undefined) {
    const stored = await objects.head(sha256);
    if (stored === null) return null;
    const { start, end } = boundsOf(range, stored.size);
    const length = end - start + 1;
    const maxChecked = Math.min(MAX_BUFFERED_BYTES, Math.max(ALWAYS_CHECKED_BYTES, 4 * length));
    if (stored.size > maxChecked && length < stored.size) return objects.open(sha256, range);
  }
  const opened = await objects.open(sha256);
  if (opened === null) return null;
  const { size, stream: source } = opened;
  const chunks = verifiedChunks(source, sha256, onDamaged);
  if (size > MAX_BUFFERED_BYTES) {
    // A generator that was never started does not close its source, or listen for its errors.
    const stream = Readable.from(chunks, { objectMode: false }).once('close', () => source.destroy());
    source.once('error', (error) => stream.destroy(error));
    return { size, stream };
  }
  const bytes = await joinChunks(chunks);
  const { start, end } = range === undefined ? { start: 0, end: bytes.length - 1 } : boundsOf(range, bytes.length);
  return { size, stream: Readable.from([bytes.subarray(start, end + 1)], { objectMode: false }) };
}

async function* verifiedChunks(source: Readable, sha256: string, onDamaged: VerifiedOpen['onDamaged']): AsyncGenerator<Uint8Array> {
  using hash = new StreamHash();
  let withheld: Uint8Array | undefined;
  for await (const chunk of source as AsyncIterable<Uint8Array>) {
    await hash.update(chunk);
    if (withheld !== undefined) yield withheld;
    withheld = chunk;
  }
  if ((await hash.digest()) !== sha256) {
    await onDamaged?.(sha256);
    throw new DamagedObject(sha256);
  }
  if (withheld !== undefined) yield withheld;
}

/** Why an object that could not be opened is unavailable. */
export async function healthOfAbsent(
  objects: Pick<ObjectReader, 'isQuarantined'>,
  sha256: string,
): Promise<Exclude<ObjectHealth, 'intact'>> {
  return (await objects.isQuarantined(sha256)) ? 'damaged' : 'missing';
}
