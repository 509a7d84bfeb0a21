import { chmodSync, chownSync, lstatSync, type Stats } from 'node:fs';

/** Gives a new file the group of the one that it replaces. If the user may not do that, no group gets more rights than others have. */
export function keepGroup(file: string, { gid }: Stats): void {
  const stats = lstatSync(file);
  if (stats.gid === gid) return;
  try {
    chownSync(file, stats.uid, gid);
  } catch {
    chmodSync(file, (stats.mode & 0o707) | ((stats.mode & 0o007) << 3));
  }
}
