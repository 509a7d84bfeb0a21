import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { type Bundle, fileSetsOf } from '#contract/jobs/process-fields.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { FileEntry } from '#runtime/files/file-entry.ts';
import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import type { ChunkList } from '#runtime/chunks/chunk-list.ts';
import { createSha256, sha256Of } from '#runtime/files/file-platform.ts';
import { type JoinedParts, joinParts } from '#runtime/files/file-set-parts.ts';

/** An object to upload. Its bytes are read again for each use, and may have changed since they were hashed: the grid checks them. */
export interface PackedObject {
  readonly ref: ObjectRef;
  /** The object's chunks, of which only those that the grid lacks are uploaded. Absent if the object is small, or was not read. */
  readonly list?: ChunkList | undefined;
  /** No two machines need the same bytes of it, so its chunks are of use only to its upload. */
  readonly isShardInput?: boolean;
  /** All bytes. It fails with CONFLICT if it notices that the files have changed. */
  open(): AsyncIterable<Uint8Array>;
  readonly read: ByteFile['read'];
  /** Called when the bytes turn out not to have the hash. */
  readonly onChanged?: () => void;
}

/** The object `ref`, whose bytes are read from `file`. */
export function objectIn(ref: ObjectRef, file: Pick<ByteFile, 'read'>): PackedObject {
  return {
    ref,
    read: (start, end) => file.read(start, end),
    async *open() {
      yield* file.read(0, ref.size);
    },
  };
}

export function bytesObject(bytes: Uint8Array): PackedObject {
  return objectIn({ sha256: sha256Of(bytes), size: bytes.length }, { read: (start, end) => [bytes.subarray(start, end)] });
}

/** Reads the bytes once, for their hash and the chunk list of a large object. `onRead` gets the number of bytes so far, and is awaited. */
export async function hashedObject(file: ByteFile, onRead?: (bytes: number) => Promise<void> | void): Promise<PackedObject> {
  if (file.size > CHUNKED_ABOVE_BYTES) {
    const { ref, list } = await (await import('#runtime/chunks/cut-chunks.ts')).describeChunks(file.read(0, file.size), onRead);
    return { ...objectIn(ref, file), list };
  }
  const hash = createSha256();
  let size = 0;
  for await (const chunk of file.read(0, file.size)) {
    hash.update(chunk);
    size += chunk.length;
    await onRead?.(size);
  }
  return objectIn({ sha256: hash.digest('hex'), size }, file);
}

/** A bundle as one file set, from the packed objects of its job. */
export function wholeFileSetOf(bundle: Bundle, objects: readonly PackedObject[]): Promise<JoinedParts> {
  const files = fileSetsOf(bundle).map(({ sha256, size, folder }) => {
    const object = objects.find(({ ref }) => ref.sha256 === sha256);
    if (object === undefined) throw new Error(`the packed job lacks its object ${sha256}`);
    return { size, folder, read: object.read };
  });
  return joinParts(files);
}

/** A file set of these contents, by their paths. Those in the folder `programs` are executable. */
export function fileSetObject(contents: ReadonlyMap<string, Buffer>, programs = '/'): PackedObject {
  const entries = sortEntries(
    Array.from(contents, ([path, bytes]): FileEntry => {
      return { type: 'file', path, size: bytes.length, sha256: sha256Of(bytes), executable: path.startsWith(programs) };
    }),
  );
  return bytesObject(Buffer.concat([encodeListing(entries), ...entries.flatMap((entry) => contents.get(entry.path) ?? [])]));
}
