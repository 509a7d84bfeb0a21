import { resultPart, type ShardReport } from '#contract/api/shard-reports.ts';
import { fromBase64 } from '#contract/base64.ts';
import { readFileSet } from '#runtime/files/file-set.ts';

import type { GridHttp } from '../../../live/grid-http.ts';
import { imageTypeOf, MAX_IMAGE_BYTES } from './image-type.ts';
import { MAX_TEXT_BYTES, previewOf, type Preview } from './preview.ts';

/** The files of a shard are one stream, so those before the wanted one are downloaded too. */
const MAX_SKIPPED_BYTES = 128 * 1024 * 1024;

type Http = Pick<GridHttp, 'output' | 'attachment' | 'failedFiles'>;

export interface ShardOutput {
  /** The files, and after them the standard output with the path null. That is left out if it is empty and not alone. */
  readonly files: readonly { readonly path: string | null; readonly size: number }[];
  /** The inputs that the shard deleted. */
  readonly deleted: readonly string[];
  /** Null if there is no file, or if too much data comes before it. */
  readonly shown: { readonly bytes: Uint8Array<ArrayBuffer>; readonly size: number; readonly preview: Preview } | null;
  readonly path: string | null;
}

async function* chunksOf(
  http: Http,
  job: string,
  shard: number,
  { part, base64 }: { readonly part: keyof Http; readonly base64?: string | undefined },
): AsyncGenerator<Uint8Array> {
  if (base64 !== undefined) return yield fromBase64(base64);
  const reader = (await http[part](job, shard)).body?.getReader();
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

/**
 * Reads the list of a shard's files, and the one that is `wanted`. Null is its standard output. Without a match, it is the standard output
 * unless that is empty or the job declares outputs, and otherwise the first file.
 */
export async function readOutput(http: Http, job: string, report: ShardReport, wanted: string | null): Promise<ShardOutput> {
  const stdout = resultPart(report, 'stdout');
  const set = report.failedOutput ? ({ part: 'failedFiles' } as const) : resultPart(report, 'files');
  const readStdout = async (): Promise<ShardOutput['shown']> =>
    stdout === undefined ? null : readStart(null, stdout.ref.size, chunksOf(http, job, report.shard, stdout));
  const printed = stdout === undefined ? [] : [{ path: null, size: stdout.ref.size }];
  if (set === undefined) return { files: printed, deleted: [], path: null, shown: await readStdout() };
  return readFileSet(chunksOf(http, job, report.shard, set), async (reader) => {
    const files = reader.entries.filter((entry) => entry.type === 'file');
    const hasText = printed.some(({ size }) => size > 0);
    const listed = { files: hasText || files.length === 0 ? [...files, ...printed] : files, deleted: reader.deleted };
    const showsText = hasText && (wanted === null || report.outputPatterns === undefined);
    const file = files.find(({ path }) => path === wanted) ?? (showsText ? undefined : files[0]);
    if (file === undefined) return { ...listed, path: null, shown: await readStdout() };
    const before = files.slice(0, files.indexOf(file));
    if (before.reduce((sum, { size }) => sum + size, 0) > MAX_SKIPPED_BYTES) return { ...listed, path: file.path, shown: null };
    for (const other of before) for await (const chunk of reader.contents(other)) void chunk;
    return { ...listed, path: file.path, shown: await readStart(file.path, file.size, reader.contents(file)) };
  });
}
