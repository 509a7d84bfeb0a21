/**
 * A chunk list says how an object is cut for transport. The object's name stays the SHA-256 of all its bytes.
 *
 *   line 1   `corpgrid.chunks.v1`
 *   rest     for each chunk in order: its size (32 bits, little-endian), and its SHA-256 (32 bytes)
 *
 * The uploader chooses the cuts, so one object can have several lists. This code also runs in a browser.
 */

const MAGIC = 'corpgrid.chunks.v1\n';
const SIZE_BYTES = 4;
const HASH_BYTES = 32;
const ENTRY_BYTES = SIZE_BYTES + HASH_BYTES;
/** Chunks are sorted by this many leading bytes of their hash, which a JavaScript number holds exactly. */
const PREFIX_BYTES = 6;
/** A receiver holds a few whole chunks in memory. */
const MAX_CHUNK_BYTES = 8 * 1024 ** 2;
/** Limits the length of a list: its chunks must be at least this large on average. */
const MIN_MEAN_CHUNK_BYTES = 256 * 1024;

/** A range of an object, and the hash of that range. */
export interface Chunk {
  readonly offset: number;
  readonly size: number;
  readonly sha256: string;
}

/** Chunks in the order in which they are needed: a list, a part of one, or an array. */
export interface Chunks {
  readonly length: number;
  at(index: number): Chunk | undefined;
}

/** A list is malformed, or bytes do not match their chunk. */
export class ChunkError extends Error {
  override readonly name = 'ChunkError';
}

/** The size limit of the list of an object of `size` bytes. Check it before a list from another process is read. */
export function maxListBytes(size: number): number {
  return MAGIC.length + ENTRY_BYTES * (Math.ceil(size / MIN_MEAN_CHUNK_BYTES) + 1);
}

/** The number of leading indexes below `length` for which `isBefore` holds. */
export function partitionPoint(length: number, isBefore: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The entries stay encoded, because 1 TiB has a million of them. */
export class ChunkList implements Chunks {
  /** The encoded list. */
  readonly bytes: Uint8Array;
  /** The list's bytes as a Buffer. The field is private, because the SDK’s declarations must compile without Node’s types. */
  readonly #buffer: Buffer;
  /** The size of the object. */
  readonly size: number;
  readonly length: number;
  /** Where each chunk starts, followed by the end of the object. */
  readonly #offsets: Float64Array;
  /** The indexes of the chunks in the order of their hashes. */
  #byHash: Uint32Array | undefined;

  /** @throws ChunkError unless `bytes` are the list of an object of `size` bytes */
  constructor(bytes: Uint8Array, size: number) {
    this.bytes = this.#buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.size = size;
    this.length = (bytes.length - MAGIC.length) / ENTRY_BYTES;
    if (this.#buffer.toString('latin1', 0, MAGIC.length) !== MAGIC || !Number.isInteger(this.length)) {
      throw new ChunkError('the data is not a chunk list');
    }
    this.#offsets = new Float64Array(this.length + 1);
    let end = 0;
    for (let index = 0; index < this.length; index++) {
      const chunkSize = this.#buffer.readUInt32LE(MAGIC.length + index * ENTRY_BYTES);
      if (chunkSize === 0 || chunkSize > MAX_CHUNK_BYTES)
        throw new ChunkError(`chunk ${index} has ${chunkSize} bytes; expected 1 to ${MAX_CHUNK_BYTES}`);
      this.#offsets[index + 1] = end += chunkSize;
    }
    if (end !== size) throw new ChunkError(`the chunks add up to ${end} bytes, but the object has ${size}`);
  }

  at(index: number): Chunk | undefined {
    const offset = this.#offsets[index];
    const end = this.#offsets[index + 1];
    if (offset === undefined || end === undefined) return undefined;
    const hashAt = MAGIC.length + index * ENTRY_BYTES + SIZE_BYTES;
    return { offset, size: end - offset, sha256: this.#buffer.toString('hex', hashAt, hashAt + HASH_BYTES) };
  }

  /** The chunks that hold the bytes from `start` up to, but not including, `end`. */
  covering(start: number, end: number): Chunks {
    const first = partitionPoint(this.length, (index) => (this.#offsets[index + 1] ?? 0) <= start);
    const length = start < end ? partitionPoint(this.length, (index) => (this.#offsets[index] ?? 0) < end) - first : 0;
    return { length, at: (index) => (index < length ? this.at(first + index) : undefined) };
  }

  /** Where this object has the bytes of a chunk of any object, or null. The first call sorts an index. */
  offsetOf({ sha256, size }: Chunk): number | null {
    const byHash = this.#indexesByHash();
    const prefix = Number.parseInt(sha256.slice(0, 2 * PREFIX_BYTES), 16);
    const index = byHash[partitionPoint(byHash.length, (position) => this.#prefixOf(byHash[position] ?? 0) < prefix)];
    // Another chunk with the same prefix hides this one, which is then only transferred again.
    const found = index === undefined ? undefined : this.at(index);
    return found?.sha256 === sha256 && found.size === size ? found.offset : null;
  }

  /** The numeric prefixes of the `count` smallest distinct hashes. Objects that share many chunks also share many of these. */
  samples(count: number): number[] {
    const samples = new Set<number>();
    for (const index of this.#indexesByHash()) {
      if (samples.size === count) break;
      samples.add(this.#prefixOf(index));
    }
    return [...samples];
  }

  #prefixOf(index: number): number {
    return this.#buffer.readUIntBE(MAGIC.length + index * ENTRY_BYTES + SIZE_BYTES, PREFIX_BYTES);
  }

  #indexesByHash(): Uint32Array {
    if (this.#byHash !== undefined) return this.#byHash;
    const indexes = new Uint32Array(this.length).map((_, index) => index);
    const prefixes = Float64Array.from(indexes, (index) => this.#prefixOf(index));
    return (this.#byHash = indexes.sort((a, b) => (prefixes[a] ?? 0) - (prefixes[b] ?? 0)));
  }
}

/** Encodes a list, one chunk at a time. */
export class ChunkListWriter {
  #bytes: Buffer = Buffer.from(MAGIC);
  #filled = MAGIC.length;
  #size = 0;

  add(size: number, sha256: string): void {
    if (this.#filled + ENTRY_BYTES > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * this.#filled + ENTRY_BYTES);
    this.#bytes.writeUInt32LE(size, this.#filled);
    this.#bytes.write(sha256, this.#filled + SIZE_BYTES, HASH_BYTES, 'hex');
    this.#filled += ENTRY_BYTES;
    this.#size += size;
  }

  finish(): ChunkList {
    return new ChunkList(this.#bytes.subarray(0, this.#filled), this.#size);
  }
}

/**
 * The list of a stored model, from the SHA-256 of each `chunkBytes` of it.
 *
 * @throws ChunkError if the number of hashes does not fit the size
 */
export function listOfFixedChunks(hashes: Uint8Array, size: number, chunkBytes: number): ChunkList {
  if (hashes.length !== Math.ceil(size / chunkBytes) * HASH_BYTES) throw new ChunkError('the list of chunk hashes does not match the file');
  const writer = new ChunkListWriter();
  for (let offset = 0, at = 0; offset < size; offset += chunkBytes, at += HASH_BYTES) {
    writer.add(Math.min(chunkBytes, size - offset), Buffer.from(hashes.subarray(at, at + HASH_BYTES)).toString('hex'));
  }
  return writer.finish();
}

/** The list of a small object, which follows from its hash. */
export function listOfOneChunk({ sha256, size }: Pick<Chunk, 'sha256' | 'size'>): ChunkList {
  return listOfFixedChunks(Buffer.from(sha256, 'hex'), size, size);
}
