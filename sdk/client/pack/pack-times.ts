import { FILE_TIMES_NAME, MAX_FILE_TIMES_BYTES } from '#contract/jobs/file-times.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { nanosecondsOf, sha256Of } from '#runtime/files/file-platform.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { comparePaths } from '#runtime/files/relative-path.ts';

import type { FoundFile } from './found-file.ts';
import { bytesObject, type PackedObject } from './packed-object.ts';
import type { Packing } from './packing.ts';

/** The times of more files would almost certainly exceed MAX_FILE_TIMES_BYTES, so their list is not built. */
const MAX_FILES = 250_000;

/** The object for a job's `fileTimes`. Undefined if it has no files, or too many. */
export function packTimes({ times, treeFiles }: Packing): PackedObject | undefined {
  if (times.size === 0) return undefined;
  return times.size > MAX_FILES ? undefined : listOf(times, treeFiles.flat());
}

/** For a job that gets no times: whether it has files. @throws GridError TOO_LARGE if its command reads their times */
export function checkWithoutTimes({ times, timeReader }: Packing): boolean {
  if (times.size === 0 || timeReader === undefined) return times.size > 0;
  throw new GridError('TOO_LARGE', `the job has too many files to keep their modification times, which \`${timeReader}\` reads`, {
    fix: `split it into jobs of fewer than ${MAX_FILES.toLocaleString('en')} files`,
  });
}

/**
 * Ninja rebuilds an output that is later than it has recorded, so this rounds down. A time as a double is imprecise by 0.12 µs, here and
 * when the agent sets it. So one that is close to a whole microsecond gets the one before, unless it is exact.
 */
function microsecondsOf(ms: number, location: string | undefined): number {
  const fraction = (ms - Math.floor(ms)) * 1000;
  const nearest = Math.round(fraction);
  const isInexact = (): boolean => location !== undefined && ifPossible(() => nanosecondsOf(location) % 1000n !== 0n) === true;
  const whole = Math.abs(fraction - nearest) > 0.25 ? Math.floor(fraction) : nearest - Number(isInexact());
  return Math.min(Math.max(0, Math.floor(ms) * 1000 + whole), Number.MAX_SAFE_INTEGER);
}

function listOf(times: Packing['times'], files: readonly FoundFile[]): PackedObject | undefined {
  // By their times, so that equal times stay equal.
  const locations = new Map(files.map(({ modifiedMs, location }) => [modifiedMs, location]));
  const pairs = [...times].sort(([a], [b]) => comparePaths(a, b)).map(([path, ms]) => [path, microsecondsOf(ms, locations.get(ms))]);
  const list = Buffer.from(JSON.stringify(pairs));
  const listing = encodeListing([{ type: 'file', path: FILE_TIMES_NAME, size: list.length, sha256: sha256Of(list), executable: false }]);
  return listing.length + list.length > MAX_FILE_TIMES_BYTES ? undefined : bytesObject(Buffer.concat([listing, list]));
}
