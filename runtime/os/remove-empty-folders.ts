import { rmdir } from 'node:fs/promises';
import path from 'node:path';

/** Removes `folder` and then its parents below `limit`, as long as they are empty or missing. */
export async function removeEmptyFolders(folder: string, limit: string): Promise<void> {
  for (let current = folder; current.startsWith(path.join(limit, path.sep)); current = path.dirname(current)) {
    try {
      await rmdir(current);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return;
    }
  }
}
