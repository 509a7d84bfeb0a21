import type { ShardTable, TableRow } from '#contract/jobs/shard-table.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing, readFileSet } from '#runtime/files/file-set.ts';
import { objectIn, type PackedObject } from '#sdk/client/pack/packed-object.ts';
import type { Packing } from '#sdk/client/pack/packing.ts';
import { readLines } from '#sdk/client/pack/read-lines.ts';

/** Up to this size, an object is downloaded whole and once, because it may hold thousands of files. */
const WHOLE_BYTES = 16 * MIB;
const FIRST_LISTING_BYTES = 64 * 1024;

/** Downloads an object of the earlier job. `range` is the value of a `Range` header. */
export type FetchInput = (sha256: string, range?: string) => Promise<Response>;

export interface Place {
  readonly pack: ObjectRef;
  readonly offset: number;
}

export async function* chunksOf(blob: Blob): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < blob.size; at += MIB) yield new Uint8Array(await blob.slice(at, at + MIB).arrayBuffer());
}

export async function* rowsIn(bytes: AsyncIterable<Uint8Array>): AsyncGenerator<TableRow> {
  for await (const lines of readLines({ name: 'the shard table', bytes })) for (const line of lines) yield JSON.parse(line) as TableRow;
}

/** Finds the bytes of files and file sets by their hash: among the added files, or in the objects of the earlier job. */
export class FileContents {
  /** The bytes that this browser has. */
  readonly local = new Map<string, Blob>();
  /** The bytes that are in a pack or a file set. */
  readonly places = new Map<string, Place>();
  /** The earlier file sets, by the hash of their listing. */
  readonly #sets = new Map<string, ObjectRef>();
  readonly #packing: Packing;
  readonly #fetch: FetchInput;

  constructor(packing: Packing, fetch: FetchInput) {
    this.#packing = packing;
    this.#fetch = fetch;
  }

  /** Reads an earlier table, whose inputs can then be found. */
  async readRows({ object, packs }: ShardTable): Promise<TableRow[]> {
    const rows: TableRow[] = [];
    for await (const row of rowsIn(chunksOf(await this.read(object)))) {
      const pack = row.data && packs[row.data.pack];
      if (row.data && pack) this.places.set(row.data.sha256, { pack, offset: row.data.offset });
      rows.push(row);
    }
    return rows;
  }

  /** Reads only the listing of an earlier file set, whose files can then be found. */
  async list({ sha256, size }: ObjectRef): Promise<readonly Entry[]> {
    const place = this.placeOf({ sha256, size });
    const { entries, listingBytes } = await readFileSet(this.#growingRanges(place, size), (reader) => reader);
    this.#sets.set(sha256Of(encodeListing(entries)), { sha256, size });
    let offset = place.offset + listingBytes;
    for (const entry of entries) {
      if (entry.type !== 'file') continue;
      if (!this.places.has(entry.sha256)) this.places.set(entry.sha256, { ...place, offset });
      offset += entry.size;
    }
    return entries;
  }

  placeOf({ sha256, size }: ObjectRef): Place {
    return this.places.get(sha256) ?? { pack: { sha256, size }, offset: 0 };
  }

  async read(ref: ObjectRef): Promise<Blob> {
    const local = ref.size === 0 ? new Blob() : this.local.get(ref.sha256);
    if (local !== undefined) return local;
    const { pack, offset } = this.placeOf(ref);
    if (pack.size > WHOLE_BYTES) return this.#range(pack, offset, ref.size);
    const whole = this.local.get(pack.sha256) ?? (await this.#range(pack, 0, pack.size));
    this.local.set(pack.sha256, whole);
    return whole.slice(offset, offset + ref.size);
  }

  /** The file set of these sorted entries. If the earlier job has the same one, none of its files is read. */
  async fileSet(entries: readonly Entry[]): Promise<ObjectRef> {
    const listing = encodeListing(entries);
    const files = entries.filter((entry) => entry.type === 'file');
    return this.#sets.get(sha256Of(listing)) ?? this.join(files, listing);
  }

  /** Places these contents end to end. */
  async join(refs: readonly ObjectRef[], start: Uint8Array = new Uint8Array()): Promise<ObjectRef> {
    const blobs = [new Blob([new Uint8Array(start)])];
    for (const ref of refs) blobs.push(await this.read(ref));
    const blob = new Blob(blobs);
    const { ref } = await this.#packing.hash({ size: blob.size, read: (from, to) => chunksOf(blob.slice(from, to)) });
    this.local.set(ref.sha256, blob);
    return ref;
  }

  /** An object of the new job. It is read only if the grid lacks it. */
  object({ sha256, size }: ObjectRef): PackedObject {
    const blob = (): Promise<Blob> => this.read({ sha256, size });
    async function* read(start: number, end: number): AsyncGenerator<Uint8Array> {
      yield* chunksOf((await blob()).slice(start, end));
    }
    return objectIn({ sha256, size }, { read });
  }

  async *#growingRanges({ pack, offset }: Place, size: number): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < size; at += at + FIRST_LISTING_BYTES)
      yield* chunksOf(await this.#range(pack, offset + at, Math.min(at + FIRST_LISTING_BYTES, size - at)));
  }

  async #range({ sha256 }: ObjectRef, offset: number, size: number): Promise<Blob> {
    const response = await this.#fetch(sha256, `bytes=${offset}-${offset + size - 1}`);
    const blob = await response.blob();
    return response.status === 206 ? blob : blob.slice(offset, offset + size);
  }
}
