import { FILE_TIMES_NAME, MAX_FILE_TIMES_BYTES } from '#contract/jobs/file-times.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { comparePaths } from '#runtime/files/relative-path.ts';

import { bytesObject, type PackedObject } from './packed-object.ts';
import type { Packing } from './packing.ts';

/** The times of more files would almost certainly exceed MAX_FILE_TIMES_BYTES, so their list is not built. */
const MAX_FILES = 250_000;

/** The object for a job's `fileTimes`. Undefined if it has no files, or too many. */
export function packTimes({ times, warnings }: Packing): PackedObject | undefined {
  if (times.size === 0) return undefined;
  const object = times.size > MAX_FILES ? undefined : listOf(times);
  if (object === undefined)
    warnings.push('the job has too many files to keep their modification times, so all have the time 2020-01-01. Split it to keep them');
  return object;
}

function listOf(times: Packing['times']): PackedObject | undefined {
  const microseconds = (ms: number): number => Math.min(Math.max(0, Math.round(ms * 1000)), Number.MAX_SAFE_INTEGER);
  const pairs = [...times].sort(([a], [b]) => comparePaths(a, b)).map(([path, ms]) => [path, microseconds(ms)]);
  const list = Buffer.from(JSON.stringify(pairs));
  const listing = encodeListing([{ type: 'file', path: FILE_TIMES_NAME, size: list.length, sha256: sha256Of(list), executable: false }]);
  return listing.length + list.length > MAX_FILE_TIMES_BYTES ? undefined : bytesObject(Buffer.concat([listing, list]));
}
