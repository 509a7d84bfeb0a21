import { lstatSync, readdirSync, type Stats } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

/** Finds the files in a command's /tmp that look like results. /tmp also holds its temporary files and, as its home, its caches. */

const MAX_VISITED_ENTRIES = 2000;
/** Hidden files, caches, Go's downloads, logs, locks, the folders of a user (`hsperfdata_job`), and the random numbers of Java's names. */
export const NO_RESULT = /^\.|cache|^(go|Library)$|(^|[._-])(log|(std)?err|lock|pid|tmp|so|job)$|\d{15}/i;

interface LeftFile {
  readonly name: string;
  readonly stats: Stats;
}

/**
 * Lists the files without following links. Private files and folders count as temporary, because `mkstemp` and `mkdtemp` create such
 * entries.
 */
function filesIn(tmp: string): LeftFile[] {
  const files: LeftFile[] = [];
  const folders = [''];
  let visited = 0;
  for (const folder of folders) {
    for (const entry of ifPossible(() => readdirSync(path.join(tmp, folder))) ?? []) {
      if ((visited += 1) > MAX_VISITED_ENTRIES) return files;
      const name = folder + entry;
      const stats = NO_RESULT.test(entry) ? undefined : ifPossible(() => lstatSync(path.join(tmp, name)));
      if (stats === undefined || (stats.mode & 0o044) === 0) continue;
      if (stats.isDirectory()) folders.push(`${name}/`);
      else if (stats.isFile() && stats.size > 0) files.push({ name, stats });
    }
  }
  return files;
}

interface Command {
  readonly argv: readonly string[];
  /** The last bytes of the command's stdout and stderr. */
  readonly printed: string;
  /** Whether the user gets any text or file from the command. */
  readonly hasResult: boolean;
  /** The files that a watched command last opened only for writing. */
  readonly unread: readonly string[];
}

/** Returns the likely results, relative to `tmp`. If the command has another result, only files that it never read back count. */
export function resultsInTmp(tmp: string, { argv, printed, hasResult, unread }: Command): string[] {
  const files = filesIn(tmp);
  // `filesIn` has just updated the folder's access time, unless the disk is mounted with `noatime`.
  const folder = files.length === 0 ? undefined : lstatSync(tmp);
  const recordsReads = folder !== undefined && folder.atimeMs >= folder.mtimeMs;

  function isUnused({ name, stats }: LeftFile): boolean {
    if (recordsReads && stats.atimeMs !== stats.mtimeMs) return stats.atimeMs < stats.mtimeMs;
    // Within one tick of the clock, the times do not show the order.
    if (unread.some((file) => file.endsWith(`/tmp/${name}`))) return true;
    // A program that reports a path of its own choice has saved something there.
    return printed.includes(`tmp/${name}`) && !argv.some((word) => word.includes(name));
  }

  return files.flatMap((file) => (!hasResult || isUnused(file) ? file.name : [])).sort();
}
