import { type Bundle, fileSetsOf } from '#contract/jobs/process-fields.ts';
import { placeEntries } from '#runtime/files/file-set-parts.ts';
import { foldersOf, readFileSet } from '#runtime/files/file-set.ts';
import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';

import type { SourceBytes, StoredEntry } from './source-bytes.ts';

/** A job does not get the files that its sources have deleted. */

/** A folder stays while it has files, and also if only its files were deleted. */
export function withoutDeleted<F extends StoredEntry>(files: readonly F[], isDeleted: (path: string, file: F) => boolean): F[] {
  const folders = foldersOf(files.flatMap((file) => (isDeleted(file.entry.path, file) ? [] : file.entry)));
  return files.flatMap((file) => {
    const { type, path: name } = file.entry;
    if (!isDeleted(name, file) || (type === 'folder' && folders.has(name))) return file;
    const path = parentsOf(name).findLast((parent) => !isDeleted(parent, file));
    if (path === undefined || folders.has(path)) return [];
    folders.add(path);
    return { ...file, path, entry: { type: 'folder', path }, isMoved: true };
  });
}

/** Returns the bundle itself if it has none of the paths. */
export async function bundleWithout(bytes: SourceBytes, bundle: Bundle, deleted: ReadonlySet<string>): Promise<Bundle> {
  const files: StoredEntry[] = [];
  for (const object of deleted.size === 0 ? [] : fileSetsOf(bundle)) {
    const { entries, listingBytes } = await readFileSet(bytes.stream(object), (listing) => listing);
    let offset = listingBytes;
    for (const entry of placeEntries(object, entries)) {
      files.push({ entry, object, offset });
      if (entry.type === 'file') offset += entry.size;
    }
  }
  if (!files.some(({ entry }) => deleted.has(entry.path))) return bundle;
  const kept = withoutDeleted(files, (path) => deleted.has(path)).sort((a, b) => comparePaths(a.entry.path, b.entry.path));
  return { object: await bytes.putFileSet(kept), ...(bundle.readOnly && { readOnly: true }) };
}
