import { lstatSync } from 'node:fs';

import type { CaptureIndex } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';
import { isPackageFile } from '#runtime/secrets/looks-secret.ts';

import type { SystemTree } from '../installed/system-tree.ts';

/** Of an installed project, or of an interpreter. */
const UV_RECORD = /\.dist-info\/uv_cache\.json$|\/uv\/interpreter-v\d+\/.+\.msgpack$/;

/**
 * uv builds an installed project again, for which it needs a network, if a file such as pyproject.toml has another ctime than it has
 * recorded, or a folder such as src has another birth time. It knows an interpreter by its ctime too. No program can set these times, so
 * the sandbox answers uv with the user's.
 */
export function changeTimesOf(used: readonly string[], tree: SystemTree): CaptureIndex['changeTimes'] {
  const records = used.filter((each) => UV_RECORD.test(each));
  if (records.length === 0) return undefined;
  const recordedAt = Math.max(...records.map((record) => tree.files.get(record)?.changedMs ?? 0));
  const own = used.filter((location) => tree.has(location) && !isPackageFile(location));
  const times = own.flatMap((location): NonNullable<CaptureIndex['changeTimes']> => {
    const stats = ifPossible(() => lstatSync(location, { bigint: true }));
    const time = stats?.isDirectory() ? stats.birthtimeNs : stats?.ctimeNs;
    // uv cannot have recorded a later time, which would only change the key of a cached job.
    if (stats === undefined || !time || time / 1_000_000n > recordedAt) return [];
    return [[location, Number(time / 1_000_000_000n), Number(time % 1_000_000_000n), stats.isDirectory() ? 0 : Number(stats.mtimeMs)]];
  });
  return times.sort(([a], [b]) => (a < b ? -1 : 1));
}
