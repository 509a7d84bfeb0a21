import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import type { Store } from '#store/store.ts';

const ADOPTED_AT_ONCE = 1_000;

export interface Checking {
  readonly store: Pick<Store, 'adoptObjects' | 'checkStorage'>;
  readonly objects: Pick<Objects, 'list'>;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly signal?: AbortSignal;
}

/**
 * The only recurring task that reads everything. It corrects the storage totals, and records the stored objects that have no row, because the
 * database has lost it. Returns the number of those.
 */
export async function fullCheck({ store, objects, now, signal }: Checking): Promise<number> {
  let adopted = 0;
  const batch: ObjectRef[] = [];
  for await (const object of objects.list()) {
    signal?.throwIfAborted();
    if (batch.push(object) === ADOPTED_AT_ONCE) adopted += await store.adoptObjects(batch.splice(0), now());
  }
  adopted += await store.adoptObjects(batch, now());
  for (let position: string | null = ''; position !== null; position = await store.checkStorage(position)) signal?.throwIfAborted();
  return adopted;
}
