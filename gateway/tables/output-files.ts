import { OUTPUT_PAGE_FILES, type OutputFilesPage, type ShardFiles } from '#contract/data/output-files.ts';
import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';

import { listFiles, type OpenStored, readerOf } from './read-result.ts';
import { UnreadResult } from './result-records.ts';

const PARALLEL_READS = 8;
/** Enough for the listing of about 100 files. The store would read and hash an output of a few MiB whole, if it were opened whole. */
export const HEAD_BYTES = 16 * 1024;

async function filesOf(report: ShardReport, open: OpenStored): Promise<ShardFiles | null> {
  const { shard, output, outputPatterns } = report;
  if (output === null) return null;
  const input = inputLabel(report.input);
  if (outputPatterns === undefined) return { shard, input, files: output.size === 0 ? [] : [{ path: null, ...output, offset: 0 }] };
  const read = readerOf(report, output, open);
  async function* headFirst(size: number): AsyncGenerator<Uint8Array> {
    if (size <= HEAD_BYTES) return yield* read();
    yield* read({ first: 0, last: HEAD_BYTES - 1 });
    yield* read({ first: HEAD_BYTES, last: size - 1 });
  }
  try {
    const entries = await listFiles(() => headFirst(output.size), output);
    return { shard, input, files: entries.map(({ path, size, sha256, first }) => ({ path, size, sha256, offset: first })) };
  } catch (error) {
    if (!(error instanceof UnreadResult)) throw error;
    return { shard, input, files: [], problem: error.message };
  }
}

/** Lists the outputs of the first of these shards, until a page is full. It reads only listings. The job has `count` shards. */
export async function outputFilesPage(reports: readonly ShardReport[], count: number, open: OpenStored): Promise<OutputFilesPage> {
  const shards: ShardFiles[] = [];
  const after = (shard: number): number | null => (shard + 1 < count ? shard + 1 : null);
  let files = 0;
  for (let from = 0; from < reports.length; from += PARALLEL_READS) {
    for (const listed of await Promise.all(reports.slice(from, from + PARALLEL_READS).map((report) => filesOf(report, open)))) {
      if (listed === null) continue;
      shards.push(listed);
      files += listed.files.length;
      if (files >= OUTPUT_PAGE_FILES) return { shards, next: after(listed.shard) };
    }
  }
  return { shards, next: after(reports.at(-1)?.shard ?? count) };
}
