import { mkdir, symlink } from 'node:fs/promises';
import path from 'node:path';

import type { Entry } from './file-entry.ts';
import { FileSetError, readFileSet } from './file-set.ts';
import { windowsNamesProblem } from './windows-names.ts';
import { writeNewFile } from './write-chunks.ts';

/**
 * Creates the entries of a file set in an empty folder that no other process writes to, and returns them. Files get the mode 644 or 755
 * and folders 755, less the umask. After a failure the caller removes the folder.
 *
 * @param onListing is awaited before anything is created
 * @throws FileSetError, or an error of the file system
 */
export function extractFileSet(
  source: AsyncIterable<Uint8Array>,
  folder: string,
  onListing?: (entries: readonly Entry[]) => Promise<void>,
  onFile?: (location: string) => void,
): Promise<readonly Entry[]> {
  return readFileSet(source, async (reader) => {
    const problem = process.platform === 'win32' ? windowsNamesProblem(reader.entries.map((entry) => entry.path)) : null;
    if (problem !== null) throw new FileSetError(problem);
    if (reader.deleted.length > 0) throw new FileSetError('the file set lists deleted paths, as only a result may');
    await onListing?.(reader.entries);
    let made = folder;
    async function prepare(entry: Entry): Promise<string> {
      const location = path.join(folder, entry.path);
      const parent = entry.type === 'folder' ? location : path.dirname(location);
      if (parent !== made) await mkdir(parent, { recursive: true, mode: 0o755 });
      made = parent;
      return location;
    }
    const links: { target: string; location: string }[] = [];
    for (const entry of reader.entries) {
      const location = await prepare(entry);
      if (entry.type === 'link') links.push({ target: entry.target, location });
      if (entry.type === 'file') onFile?.(location);
      if (entry.type === 'file') await writeNewFile(location, reader.contents(entry), entry.executable ? 0o755 : 0o644, entry.size);
    }
    await reader.finish();
    // Links come last, so nothing is created through one, even where the file system ignores letter case.
    for (const { target, location } of links) await symlink(target, location);
    return reader.entries;
  });
}
