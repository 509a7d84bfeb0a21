import { createSha256 } from '#runtime/files/file-platform.ts';

import type { GridHttp } from '../../../live/grid-http.ts';
import { GridProblem } from '../../../live/problem.ts';
import type { Output } from './output-index.ts';

/**
 * Downloads one output file, or its first `length` bytes, without the other files of its shard. A whole file is checked against its hash.
 * The blob has no media type that a browser would run.
 */
export async function readFile(
  http: Pick<GridHttp, 'output' | 'attachment'>,
  job: string,
  file: Output,
  length = file.size,
  signal?: AbortSignal,
  { isChecked = true } = {},
): Promise<Blob> {
  const size = Math.min(length, file.size);
  if (size === 0) return new Blob();
  const response = await http[file.part ?? 'output'](job, file.shard, signal, `bytes=${file.offset}-${file.offset + size - 1}`);
  // The coordinator sends a small output whole.
  const start = response.status === 206 ? 0 : file.offset;
  const blob = (await response.blob()).slice(start, start + size, 'application/octet-stream');
  if (size < file.size || !isChecked) return blob;
  const hash = createSha256();
  const reader = blob.stream().getReader();
  for (let next = await reader.read(); !next.done; next = await reader.read()) hash.update(next.value);
  if (hash.digest('hex') === file.sha256) return blob;
  const fix = 'An admin can check the store with `corpgrid objects verify`.';
  throw new GridProblem({ code: 'HASH_MISMATCH', message: `The stored copy of ${file.name} is damaged.`, fix });
}
