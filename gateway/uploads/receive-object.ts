import type { Services } from '#actors/services.ts';
import { readList, saveList } from '#actors/services/chunks/chunk-lists.ts';
import type { UploadGrant } from '#actors/services/chunks/upload-token.ts';
import { uploadOwners } from '#actors/services/ownership/claim-objects.ts';
import { listOwnerOf, uploaderOf } from '#actors/services/ownership/device-uploads.ts';
import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { ChunkError, type ChunkList } from '#runtime/chunks/chunk-list.ts';
import { type ChunkSource, copyOf, fetchChunks } from '#runtime/chunks/fetch-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import type { UploadPart } from '#runtime/objects/objects.ts';

/**
 * Writes an uploaded object into the store, from its owner's interrupted uploads and earlier objects and from the uploader. Nothing that it
 * reads or asks for depends on another owner's objects.
 */

/** A base is an earlier object of the same owner from which chunks are copied instead of uploaded. */
const MAX_BASES = 4;
const SEARCHED_SAMPLES = 1_024;
/** The memory limit for the chunk lists of all bases except the most similar one. */
const MAX_FURTHER_LIST_BYTES = 64 * MIB;

type Storage = Pick<Services<'recordObjects' | 'grantObjects' | 'saveChunkList' | 'similarObjects'>, 'store' | 'objects'>;

/** `owner` may use the object afterwards, and chunks in the objects of `listOwner` need not be sent. For a client, they are the same. */
export function ownersOf({ tenant, person, work }: UploadGrant): { readonly owner: string; readonly listOwner: string } {
  const [client] = uploadOwners({ tenant, person });
  if (work === undefined) return { owner: client, listOwner: client };
  return { owner: uploaderOf({ ...work, tenant }), listOwner: listOwnerOf({ ...work, tenant }) };
}

export interface Uploader {
  readonly origin: ChunkSource;
  readonly signal: AbortSignal;
  readonly onPosition: (bytes: number) => void;
}

/** @throws GridError HASH_MISMATCH if the bytes do not match the list or the object's name; what the stores and the uploader throw */
export async function receiveObject(
  storage: Storage,
  clock: Clock,
  grant: UploadGrant,
  list: ChunkList,
  uploader: Uploader,
): Promise<void> {
  const { store, objects } = storage;
  const { object, tenant } = grant;
  const { owner, listOwner } = ownersOf(grant);
  const { origin, signal, onPosition } = uploader;
  const upload = await objects.resume(listOwner, object);
  const interrupted: ChunkSource = {
    read: (start, end) => upload.read(start, end),
    locate: ({ offset, size }) => (upload.has(offset, offset + size) ? offset : null),
  };
  const copies = [interrupted, ...(await basesOf(storage, listOwner, list))];

  async function* parts(): AsyncGenerator<UploadPart> {
    try {
      for await (const { chunk, bytes, source } of fetchChunks(list, { origin, copies: () => copies, signal })) {
        yield { bytes, isUploaded: source === origin };
        onPosition(chunk.offset + chunk.size);
      }
    } catch (error) {
      if (!(error instanceof ChunkError)) throw error;
      throw new GridError('HASH_MISMATCH', error.message, { path: 'body', fix: 'Send the bytes that were announced.', cause: error });
    }
    // The object's row must exist before its bytes (store/objects.ts). It is written late, or the sweep could delete it during the upload.
    await store.recordObjects([object], clock.wall());
  }
  await upload.put(parts());
  // The uploader may go on as soon as it owns the object, so the lists come first.
  for (const each of new Set([listOwner, tenant])) await saveList(storage, each, object, list, clock.wall());
  await store.grantObjects(grant.work === undefined ? uploadOwners(grant) : owner, [object], clock.wall());
}

/** The owner's objects that share the most chunks with this list. */
async function basesOf({ store, objects }: Storage, owner: string, list: ChunkList): Promise<ChunkSource[]> {
  const bases: ChunkSource[] = [];
  let further = 0;
  for (const row of await store.similarObjects(owner, list.samples(SEARCHED_SAMPLES), MAX_BASES)) {
    if (bases.length > 0 && (further += row.list.size) > MAX_FURTHER_LIST_BYTES) break;
    const known = await readList(objects, row);
    async function* read(start: number, end: number): AsyncGenerator<Uint8Array> {
      const opened = await objects.open(row.object.sha256, { first: start, last: end - 1 });
      if (opened !== null) yield* opened.stream as AsyncIterable<Uint8Array>;
    }
    if (known !== null) bases.push(copyOf(known, { size: known.size, read }));
  }
  return bases;
}
