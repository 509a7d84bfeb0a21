import { buffer } from 'node:stream/consumers';

import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { ChunkList } from '#runtime/chunks/chunk-list.ts';
import { ChunkCutter } from '#runtime/chunks/cut-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { ChunkListRow } from '#store/chunk-lists.ts';
import type { Store } from '#store/store.ts';

import { keepBytes } from '../storage/want-object.ts';

/**
 * The chunk lists of stored objects. An owner is a tenant, or the devices of a scope (`listOwnerOf`), and sees only its own lists. An
 * object without a list is transferred whole.
 */

interface ListStores<Methods extends keyof Store> {
  readonly store: Pick<Store, Methods>;
  readonly objects: Objects;
}

/** How many of an object's chunks are indexed. An object that shares a fifth of its chunks with a new one is then found in 97% of cases. */
const STORED_SAMPLES = 16;

/** Finds the stored chunk lists of these objects, keyed by the hash of the object that each list describes. */
export async function listsOf(
  { store }: Pick<ListStores<'chunkListsOf'>, 'store'>,
  owner: string,
  hashes: readonly string[],
): Promise<ReadonlyMap<string, ObjectRef>> {
  return hashes.length === 0 ? new Map() : store.chunkListsOf(owner, hashes);
}

/** Null if the list is lost or damaged, or cannot be read now. */
export async function readList(objects: Pick<Objects, 'open'>, { object, list }: Omit<ChunkListRow, 'owner'>): Promise<ChunkList | null> {
  try {
    const opened = await objects.open(list.sha256);
    return opened && new ChunkList(await buffer(opened.stream), object.size);
  } catch {
    return null;
  }
}

/** Stores the list of a stored object, which the caller has verified. A list that the owner already has stays. */
export async function saveList(
  services: ListStores<'recordObjects' | 'saveChunkList'>,
  owner: string,
  object: ObjectRef,
  list: ChunkList,
  at: number,
): Promise<void> {
  await services.store.saveChunkList({ owner, object, list: await keepBytes(services, list.bytes, at) }, list.samples(STORED_SAMPLES), at);
}

/**
 * Stores a stream that is read once as an object of the tenant, with its list. The sweep spares it for two days from `at`. Pass `size` if
 * it is known: without it, S3 takes at most 78 GiB.
 */
export async function keepListed(
  services: ListStores<'recordObjects' | 'grantObjects' | 'saveChunkList'>,
  tenant: string,
  source: AsyncIterable<Uint8Array>,
  at: number,
  size?: number,
): Promise<ObjectRef> {
  const cutter = new ChunkCutter();
  async function* cut(): AsyncGenerator<Uint8Array> {
    for await (const bytes of source) {
      await cutter.add(bytes);
      yield bytes;
    }
  }
  const object = await services.objects.put(cut(), size === undefined ? {} : { size });
  await services.store.grantObjects(tenant, [object], at);
  // Until this grant, a sweep could take the object for an unused copy of the same bytes (store/objects.ts).
  if ((await services.objects.head(object.sha256)) === null)
    throw new GridError('UNREACHABLE', `object ${object.sha256} was deleted as unused while it was being stored`, { fix: 'try again' });
  if (object.size > CHUNKED_ABOVE_BYTES) await saveList(services, tenant, object, await cutter.finish(), at);
  return object;
}
