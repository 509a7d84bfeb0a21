import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import type { Store } from '#store/store.ts';

interface ObjectStores {
  readonly store: Pick<Store, 'recordObjects'>;
  readonly objects: Objects;
}

/**
 * The stored object with this name, or null. The sweep then spares it for two days, within which the caller must store a durable reference
 * to it. The row is written before the store is checked: see `store/objects.ts`.
 */
export async function wantObject({ store, objects }: ObjectStores, ref: ObjectRef, at: number): Promise<ObjectRef | null> {
  await store.recordObjects([ref], at);
  return objects.head(ref.sha256);
}

/** Stores bytes and marks the object as in use. */
export async function keepBytes({ store, objects }: ObjectStores, bytes: Uint8Array, at: number): Promise<ObjectRef> {
  const ref = await objects.refOf([bytes]);
  await store.recordObjects([ref], at);
  return objects.put(bytes, ref);
}

/** As `keepBytes`, for a stream. `read` is called twice: to hash the bytes, and to store them. */
export async function keepStream({ store, objects }: ObjectStores, read: () => AsyncIterable<Uint8Array>, at: number): Promise<ObjectRef> {
  const ref = await objects.refOf(read());
  await store.recordObjects([ref], at);
  return objects.put(read(), ref);
}
