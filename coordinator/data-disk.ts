import type { Services } from '#actors/services.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { OFFER_AGAIN_MS } from '#contract/data/uploads.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFullError, FREE_SPACE_FIX, isFullForDatabase, lacksInodes, measureDisk, objectReserve } from '#runtime/os/disk-space.ts';

export interface DataDisk {
  readonly dataFolder: string;
  /** Whether the embedded PostgreSQL, and the object store, keep their files there. */
  readonly hasDatabase: boolean;
  readonly hasObjects: boolean;
}

/** Returns a check that resolves to the error to report while the data folder's disk is full, and to null otherwise. It never rejects. */
export function watchDataDisk({ dataFolder, hasDatabase, hasObjects }: DataDisk): () => Promise<GridError | null> {
  /** Concurrent callers share one reading. */
  let reading: Promise<GridError | null> | undefined;

  async function read(): Promise<GridError | null> {
    const disk = hasDatabase || hasObjects ? await measureDisk(dataFolder).catch(() => null) : null;
    if (disk === null) return null;
    const isFull = hasObjects ? disk.free < objectReserve(disk.total) || lacksInodes(disk) : isFullForDatabase(disk);
    return isFull ? diskFullError(dataFolder, disk, { fix: FREE_SPACE_FIX }) : null;
  }

  return () => (reading ??= read().finally(() => (reading = undefined)));
}

/** Returns a check that resolves to an error while an output of the job waits for room on the data folder's disk. It never rejects. */
export function watchUnstoredOutputs(
  dataFolder: string,
  { objects, unstoredOutputs }: Services,
  clock: Clock,
): (job: string) => Promise<GridError | null> {
  return async (job) => {
    const output = unstoredOutputs?.get(job);
    if (output === undefined || clock.now() - output.at > OFFER_AGAIN_MS) return null;
    if ((await objects.hasRoom?.(output.bytes).catch(() => true)) !== false) return null;
    return new GridError('UNREACHABLE', `disk full: an output of ${sizeText(output.bytes)} does not fit into ${dataFolder}`);
  };
}
