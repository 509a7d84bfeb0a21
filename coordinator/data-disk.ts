import type { GridError } from '#runtime/errors.ts';
import { diskFullError, diskOf, MIN_DATABASE_BYTES, objectReserve } from '#runtime/os/disk-space.ts';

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
    const disk = hasDatabase || hasObjects ? await diskOf(dataFolder).catch(() => null) : null;
    if (disk === null) return null;
    const needed = Math.max(MIN_DATABASE_BYTES, hasObjects ? objectReserve(disk.total) : 0);
    return disk.free < needed ? diskFullError(dataFolder, disk.free) : null;
  }

  return () => (reading ??= read().finally(() => (reading = undefined)));
}
