import type { VerifyReport } from '#contract/api/upkeep/object-faults.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import { healthOfAbsent } from '#runtime/objects/verified-reads.ts';
import { describeFaults, pagesOfObjects, type ObjectInventoryMethods } from '#store/object-inventory.ts';

const MAX_PARALLEL_READS = 4;

export interface VerifyOptions {
  /** Moves damaged copies aside, so that the next submission uploads them again. */
  readonly quarantine: boolean;
  readonly signal: AbortSignal;
}

/** Reads every recorded object and checks its hash. */
export async function verifyObjects(
  { store, objects }: { readonly store: ObjectInventoryMethods; readonly objects: Objects },
  { quarantine, signal }: VerifyOptions,
): Promise<VerifyReport> {
  const intact = { objects: 0, bytes: 0 };
  const faults = new Map<string, 'damaged' | 'missing'>();
  for await (const page of pagesOfObjects(store)) {
    await mapBounded(page, MAX_PARALLEL_READS, async ({ sha256 }) => {
      signal.throwIfAborted();
      const stored = await objects.head(sha256);
      if (stored !== null && (await objects.verify(sha256))) {
        intact.objects += 1;
        intact.bytes += stored.size;
      } else if (stored === null || (await objects.head(sha256)) === null) {
        faults.set(sha256, await healthOfAbsent(objects, sha256));
      } else {
        faults.set(sha256, 'damaged');
        if (quarantine) await objects.quarantine(sha256);
      }
    });
  }
  return { ...intact, ...(await describeFaults(store, faults)) };
}
