import { isClientRecord, OUTPUT_FOLDER_RECORD, RECORDS } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { type FolderEntry, listFolder, lstatSync, path } from '#runtime/files/file-platform.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';

import { historyOf, type RecordedShard, type Written, writtenFor } from './folder-history.ts';
import { isResultsFolder } from './is-results-folder.ts';

/**
 * The outermost absolute paths in a results folder that hold only what downloads wrote, which may be the folder itself. An edited file is
 * the user's. Browser-safe.
 *
 * @param jobs only the downloads of these jobs count
 */
export async function downloadedIn(folder: string, jobs?: readonly string[]): Promise<string[]> {
  const { earlier, latest } = await historyOf(folder).catch(() => ({ earlier: [], latest: [] }));
  const written = new Map<string, readonly [Written, RecordedShard]>();
  for (const shard of [...earlier, ...latest]) for (const each of writtenFor(shard)) written.set(each.savedAs, [each, shard]);
  const records: readonly string[] = latest.length > 0 ? Object.values(RECORDS) : [];

  async function isUnedited(name: string, entry: FolderEntry): Promise<boolean> {
    const [recorded, shard] = written.get(name) ?? [];
    if (jobs?.includes(shard?.job ?? '') === false) return false;
    if (recorded?.sha256 === undefined) return recorded !== undefined && entry.isSymbolicLink();
    const location = path.join(folder, name);
    const { size, mtimeMs } = lstatSync(location);
    if (size !== (recorded.size ?? size)) return false;
    return mtimeMs === shard?.savedAt || recorded.sha256 === null || (await describeFile(location, name)).sha256 === recorded.sha256;
  }

  /** The last steps of a pipeline and a local shard have results folders of their own in this one. */
  const isNested = (name: string): boolean => !written.has(`${name}/${RECORDS.shards}`) && isResultsFolder(path.join(folder, name));

  /** `name` is empty for the results folder. */
  async function visit(name: string): Promise<string[]> {
    const location = path.join(folder, name);
    const entries = ifPossible(() => listFolder(location)) ?? [];
    const found: string[][] = [];
    let isWhole = entries.length > 0 || written.has(name);
    for (const entry of entries) {
      const inner = name === '' ? entry.name : `${name}/${entry.name}`;
      const place = path.join(location, entry.name);
      let own: string[] = [];
      if (isClientRecord(inner) || records.includes(inner)) own = inner === OUTPUT_FOLDER_RECORD ? [] : [place];
      else if (entry.isDirectory()) own = await (isNested(inner) ? downloadedIn(place, jobs) : visit(inner));
      else if (await isUnedited(inner, entry).catch(() => false)) own = [place];
      isWhole &&= own[0] === place;
      found.push(own);
    }
    return isWhole ? [location] : found.flat();
  }

  return visit('');
}
