import type { ObjectFaults } from '#contract/api/upkeep/object-faults.ts';
import type { ObjectRef } from '#contract/primitives.ts';

/** Queries for checks of the whole object store. */
export interface ObjectInventoryMethods {
  /** A page of the recorded objects, in the order of their hashes. `after` is the last hash of the previous page, or ''. */
  recordedObjects(after: string, limit: number): Promise<readonly ObjectRef[]>;
  /**
   * The given hashes that something refers to, each with its known users, such as `job ID`, `file ID` and `model NAME`. It scans all
   * references, so ask once for many hashes.
   */
  objectUsers(hashes: readonly string[]): Promise<ReadonlyMap<string, readonly string[]>>;
}

const PAGE_SIZE = 2_000;

export async function* pagesOfObjects(store: Pick<ObjectInventoryMethods, 'recordedObjects'>): AsyncGenerator<readonly ObjectRef[]> {
  for (let after: string | undefined = ''; after !== undefined;) {
    const page = await store.recordedObjects(after, PAGE_SIZE);
    if (page.length > 0) yield page;
    after = page.at(-1)?.sha256;
  }
}

/**
 * Adds their users to damaged and missing objects. A missing object that nothing refers to is left out: its upload was announced and never
 * made, or it was swept during the check.
 */
export async function describeFaults(
  store: Pick<ObjectInventoryMethods, 'objectUsers'>,
  found: ReadonlyMap<string, 'damaged' | 'missing'>,
): Promise<ObjectFaults> {
  const users = found.size === 0 ? new Map<string, readonly string[]>() : await store.objectUsers([...found.keys()]);
  const all = [...found].map(([sha256, health]) => ({ health, fault: { sha256, usedBy: users.get(sha256) ?? [] } }));
  return {
    damaged: all.filter(({ health }) => health === 'damaged').map(({ fault }) => fault),
    missing: all.filter(({ health, fault }) => health === 'missing' && users.has(fault.sha256)).map(({ fault }) => fault),
  };
}
