import type { Objects } from '#runtime/objects/objects.ts';

/**
 * Deletes a stored object whose bytes no longer match its hash, for example after a disk fault: while it exists, no client uploads it
 * again. Returns whether it was damaged.
 */
export async function deleteDamaged(objects: Pick<Objects, 'head' | 'verify' | 'delete'>, sha256: string): Promise<boolean> {
  if ((await objects.head(sha256)) === null || (await objects.verify(sha256))) return false;
  return objects.delete(sha256);
}
