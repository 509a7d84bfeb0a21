import { lstatSync, type Stats } from 'node:fs';
import path from 'node:path';

import { pathIn } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';

import type { CaptureBase } from './capture-base.ts';
import type { CaptureList } from './capture-list.ts';

const statsOf = (location: string): Stats | undefined => ifPossible(() => lstatSync(location, { throwIfNoEntry: false }));

/**
 * Removes from an earlier list what the disk no longer confirms. `isStale` says that its trial would now get other answers, so that trying a
 * shard first is likely to save a repair.
 */
export function renewList(earlier: CaptureList, { disk, sent }: CaptureBase): { readonly list: CaptureList; readonly isStale: boolean } {
  const used = earlier.used.filter(statsOf);
  const absent = earlier.absent.filter((location) => disk.isWrittenByCli(location) || !statsOf(location));
  const known = new Set(used);
  /** A program that has used some files of a listed folder is likely to use a new one of the same type. */
  function hasNewFile(folder: string): boolean {
    const files = (disk.entriesIn(folder) ?? []).flatMap((entry) => (entry.isFile() ? pathIn(folder, entry.name) : []));
    const types = new Set(files.filter((file) => known.has(file)).map((file) => path.extname(file)));
    const isNew = (stats: Stats | undefined): boolean => stats !== undefined && (stats.birthtimeMs || stats.ctimeMs) > earlier.triedAt;
    return files.some((file) => !known.has(file) && !sent.has(file) && types.has(path.extname(file)) && isNew(statsOf(file)));
  }
  const hasChanged = used.length < earlier.used.length || absent.length < earlier.absent.length;
  return { list: { ...earlier, used, absent }, isStale: hasChanged || earlier.listed.some(hasNewFile) };
}
