import type { ShardReport } from '#contract/api/shard-reports.ts';
import { fromBase64 } from '#contract/base64.ts';
import { readFileSet } from '#runtime/files/file-set.ts';

import type { GridHttp } from '../../../live/grid-http.ts';
import { imageTypeOf, MAX_IMAGE_BYTES } from './image-type.ts';
import { MAX_TEXT_BYTES, previewOf, type Preview } from './preview.ts';

/** The files of a shard are one stream, so those before the wanted one are downloaded too. */
const MAX_SKIPPED_BYTES = 128 * 1024 * 1024;

export interface ShardOutput {
  /** The declared output files; null for a standard output. */
  readonly files: readonly { readonly path: string; readonly size: number }[] | null;
  /** Null if there is no file, or if too much data comes before it. */
  readonly shown: { readonly bytes: Uint8Array<ArrayBuffer>; readonly size: number; readonly preview: Preview } | null;
  readonly path: string | null;
}

async function* chunksOf(
  http: Pick<GridHttp, 'output' | 'failedFiles'>,
  job: string,
  { shard, outputBase64, failedOutput }: ShardReport,
): AsyncGenerator<Uint8Array> {
  if (outputBase64 !== undefined) return yield fromBase64(outputBase64);
  const reader = (await (failedOutput ? http.failedFiles(job, shard) : http.output(job, shard))).body?.getReader();
  try {
    for (let next = await reader?.read(); next?.done === false; next = await reader?.read()) yield next.value;
  } finally {
    await reader?.cancel();
  }
}

/** Reads only as much as the preview needs. */
async function readStart(name: string | null, size: number, chunks: AsyncIterable<Uint8Array>): Promise<ShardOutput['shown']> {
  const bytes = new Uint8Array(size <= MAX_IMAGE_BYTES ? size : MAX_TEXT_BYTES);
  let length = 0;
  for await (const chunk of chunks) {
    const taken = chunk.subarray(0, bytes.length - length);
    bytes.set(taken, length);
    length += taken.length;
    if (length < size && (length === bytes.length || (length >= MAX_TEXT_BYTES && imageTypeOf(bytes) === undefined))) break;
  }
  const start = bytes.subarray(0, length);
  return { bytes: start, size, preview: previewOf(name, start, size) };
}

/** Reads a shard's standard output, or the list of its output files and the file `wanted` (default: the first). */
export async function readOutput(
  http: Pick<GridHttp, 'output' | 'failedFiles'>,
  job: string,
  report: ShardReport,
  wanted: string,
): Promise<ShardOutput> {
  const chunks = chunksOf(http, job, report);
  if (report.outputPatterns === undefined)
    return { files: null, path: null, shown: await readStart(null, report.output?.size ?? 0, chunks) };
  return readFileSet(chunks, async (reader) => {
    const files = reader.entries.filter((entry) => entry.type === 'file');
    const file = files.find(({ path }) => path === wanted) ?? files[0];
    const before = file === undefined ? [] : files.slice(0, files.indexOf(file));
    const skipped = before.reduce((sum, { size }) => sum + size, 0);
    if (file === undefined || skipped > MAX_SKIPPED_BYTES) return { files, path: file?.path ?? null, shown: null };
    for (const other of before) for await (const chunk of reader.contents(other)) void chunk;
    return { files, path: file.path, shown: await readStart(file.path, file.size, reader.contents(file)) };
  });
}
