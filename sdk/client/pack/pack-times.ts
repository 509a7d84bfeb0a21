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

/**
 * The object for a job's `fileTimes`. Undefined if it has no files.
 *
 * @param mayLack a job with too many files gets none, and is marked as not checked
 * @throws GridError TOO_LARGE otherwise
 */
export function packTimes(packing: Packing, mayLack = false): PackedObject | undefined {
  const { times, treeFiles } = packing;
  if (times.size === 0) return undefined;
  const object = times.size > MAX_FILES ? undefined : listOf(times, treeFiles.flat());
  if (object === undefined && !mayLack) throw tooManyTimes(packing);
  return object;
}

export function tooManyTimes({ timeReader }: Packing): GridError {
  const reader = timeReader === undefined ? '' : `, which \`${timeReader}\` reads`;
  return new GridError('TOO_LARGE', `the job has too many files to keep their modification times${reader}`, {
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
