import type { Packing } from './packing.ts';
import { isFolder, REASONS } from './walk-files.ts';

/** Finds what the client itself writes: its destinations, but of an existing folder only what downloads have written there. */
export async function findWritten({ options: { outFolders = [] }, written }: Packing): Promise<void> {
  for (const destination of new Set(outFolders)) {
    if (!isFolder(destination)) written.set(destination, { destination, reason: REASONS.written });
    else
      for (const location of await (await import('../results/downloaded-paths.ts')).downloadedIn(destination))
        written.set(location, { destination, reason: REASONS.results });
  }
}
