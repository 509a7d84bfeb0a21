import { statfs } from 'node:fs/promises';

/** Pulls leave this much disk space free, because the grid's database is on the same disk. */
export const RESERVE_BYTES = 2 * 1024 ** 3;
/** A file is on the disk twice while it is copied from the download folder to the object store. */
const COPIES = 2;
/** A conversion also keeps its result there. */
const COPIES_WHEN_CONVERTED = 3;

/** The progress of a download. */
export interface DownloadProgress {
  readonly received: number;
  /** Null until the server has reported it. */
  readonly size: number | null;
  readonly isConverted?: true | undefined;
}

/** The disk space that is lacking for what these downloads will still write, in bytes; 0 when everything fits. */
export function missingSpace(freeBytes: number, downloads: readonly DownloadProgress[]): number {
  const restOf = ({ received, size, isConverted }: DownloadProgress): number =>
    size === null ? 0 : (isConverted ? COPIES_WHEN_CONVERTED : COPIES) * size - received;
  const needed = downloads.reduce((sum, download) => sum + restOf(download), 0);
  return Math.max(0, needed + RESERVE_BYTES - freeBytes);
}

export async function freeBytesOf(folder: string): Promise<number> {
  const { bavail, bsize } = await statfs(folder);
  return bavail * bsize;
}
