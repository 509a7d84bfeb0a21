/** Pulls leave this much disk space free, because the grid's database is on the same disk. */
export const RESERVE_BYTES = 2 * 1024 ** 3;

/** The progress of a download. */
export interface DownloadProgress {
  readonly received: number;
  /** Null until the server has reported the size. */
  readonly size: number | null;
  /** What a conversion writes besides the download. Without a conversion, this is the download's copy in the object store. */
  readonly workBytes?: number | undefined;
}

/** The disk space that is lacking for what these downloads will still write, in bytes; 0 when everything fits. */
export function missingSpace(freeBytes: number, downloads: readonly DownloadProgress[]): number {
  const needed = downloads.reduce((sum, { received, size, workBytes }) => sum + (size ?? 0) - received + (workBytes ?? size ?? 0), 0);
  return Math.max(0, needed + RESERVE_BYTES - freeBytes);
}
