import type { SweepReport } from '#contract/api/upkeep/sweep-report.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import type { Unwanted } from '#store/objects.ts';
import type { Store } from '#store/store.ts';

import { deleteOldJobs, previewOldJobs, type DeletionOptions } from './delete-old-jobs.ts';

/**
 * How long an object must be unused: upload URLs are valid for an hour, and votes that refer to an uploaded output wait at most a day on an
 * offline device; the rest is a margin for clock skew.
 */
export const UNWANTED_MS = 48 * 3_600_000;
/** When the disk is short, an interrupted upload can be resumed only for this long. */
const RESUMABLE_MS = 3_600_000;
/** How many unused objects one query finds. */
const FOUND_AT_ONCE = 100_000;
/** How many objects are deleted together. A batch blocks requests for its objects until it is done. */
const SWEPT_AT_ONCE = 2_000;
const DELETES_AT_ONCE = 16;

export interface Sweeping extends DeletionOptions {
  readonly store: DeletionOptions['store'] &
    Pick<Store, 'countStorage' | 'holdObjects' | 'unwantedObjects' | 'findUnwanted' | 'sweepObjects' | 'pruneCheckpoints'>;
  readonly objects: Pick<Objects, 'delete' | 'endUploads' | 'isShort'>;
  /** Frees the objects of deleted jobs however recent they are, also if the disk is not short. */
  readonly freesDeleted?: boolean | undefined;
}

/** Deletes expired records and then unused objects: first from the database, then from the store. The next sweep finds whatever is left. */
export async function sweep(sweeping: Sweeping): Promise<SweepReport> {
  const { store, objects, at, agedAt = at, keepMs, deleted, shouldContinue, freesDeleted } = sweeping;
  const before = agedAt - UNWANTED_MS;
  const isShort = await objects.isShort?.();
  const withReleased = freesDeleted === true || isShort;
  const records = await deleteOldJobs({ store, at, agedAt, keepMs, deleted, shouldContinue });
  const checkpoints = await store.pruneCheckpoints(false);
  await countAll(store, at, shouldContinue);
  for (let after: string | null = ''; after !== null && (await shouldContinue());) after = await store.holdObjects(after);
  const gone = await sweepUnwanted({ store, objects, before, withReleased, shouldContinue });
  const { bytes: sparedBytes } = await store.unwantedObjects(Number.MAX_SAFE_INTEGER);
  return {
    dryRun: false,
    ...records,
    ...gone,
    sparedBytes,
    checkpoints,
    uploads: await objects.endUploads(before, isShort ? agedAt - RESUMABLE_MS : before),
    adopted: 0,
  };
}

/** Brings the storage totals up to date. After an upgrade or a restore, that reads the whole history once. */
export async function countAll(
  store: Pick<Store, 'countStorage'>,
  at: number,
  shouldContinue: () => Promise<boolean> | boolean,
): Promise<void> {
  while ((await shouldContinue()) && (await store.countStorage(at)));
}

async function sweepUnwanted(
  of: Pick<Sweeping, 'store' | 'objects' | 'shouldContinue'> & Omit<Unwanted, 'among'>,
): Promise<Pick<SweepReport, 'objects' | 'bytes'>> {
  const { store, objects, before, withReleased, shouldContinue } = of;
  const gone = { objects: 0, bytes: 0 };
  for (;;) {
    const found = await store.findUnwanted(before, FOUND_AT_ONCE, withReleased);
    const earlier = gone.objects;
    for (let n = 0; n < found.length; n += SWEPT_AT_ONCE) {
      if (!(await shouldContinue())) return gone;
      const among = found.slice(n, n + SWEPT_AT_ONCE);
      const swept = await store.sweepObjects({ before, withReleased, among }, (batch) => deleteAll(objects, batch));
      gone.objects += swept.length;
      for (const { size } of swept) gone.bytes += size;
    }
    // Stop without progress: objects that others have locked are found again each time.
    if (found.length < FOUND_AT_ONCE || gone.objects === earlier) return gone;
  }
}

/** What a sweep would delete now, without the objects that only expired jobs refer to. */
export async function previewSweep({
  store,
  objects,
  at,
  agedAt = at,
  keepMs,
  freesDeleted,
}: Omit<Sweeping, 'shouldContinue' | 'deleted'>): Promise<SweepReport> {
  const records = await previewOldJobs({ store, at, agedAt, keepMs });
  const unwanted = await store.unwantedObjects(agedAt - UNWANTED_MS, freesDeleted === true || (await objects.isShort?.()));
  const checkpoints = await store.pruneCheckpoints(true);
  return { dryRun: true, ...records, ...unwanted, checkpoints, uploads: 0, adopted: 0 };
}

export async function deleteAll(objects: Pick<Objects, 'delete'>, batch: readonly ObjectRef[]): Promise<void> {
  for (let n = 0; n < batch.length; n += DELETES_AT_ONCE) {
    await Promise.all(batch.slice(n, n + DELETES_AT_ONCE).map(({ sha256 }) => objects.delete(sha256)));
  }
}
