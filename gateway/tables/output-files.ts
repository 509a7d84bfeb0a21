import { OUTPUT_PAGE_FILES, type OutputFile, type OutputFilesPage, type ShardFiles } from '#contract/data/output-files.ts';
import { inputLabel, type ResultPart, resultPart, type ShardReport, unverifiedTest } from '#contract/api/shard-reports.ts';

import { listFiles, type OpenStored, readerOf } from './read-result.ts';
import { UnreadResult } from './result-records.ts';

const PARALLEL_READS = 8;
/** Enough for the listing of about 100 files. The store would read and hash an output of a few MiB whole, if it were opened whole. */
export const HEAD_BYTES = 16 * 1024;

function placeOf({ part, unverified }: ResultPart): Pick<OutputFile, 'part' | 'unverified'> {
  return { ...(part === 'attachment' && { part }), ...(unverified && { unverified }) };
}

async function filesOf(report: ShardReport, open: OpenStored): Promise<ShardFiles | null> {
  if (report.output === null) return null;
  const { shard } = report;
  const input = inputLabel(report.input);
  const stdout = resultPart(report, 'stdout');
  const printed = stdout === undefined || stdout.ref.size === 0 ? [] : [{ path: null, ...stdout.ref, offset: 0, ...placeOf(stdout) }];
  const set = resultPart(report, 'files');
  if (set === undefined) return { shard, input, files: printed };
  const read = readerOf({ outputBase64: set.base64 }, set.ref, open);
  async function* headFirst(size: number): AsyncGenerator<Uint8Array> {
    if (size <= HEAD_BYTES) return yield* read();
    yield* read({ first: 0, last: HEAD_BYTES - 1 });
    yield* read({ first: HEAD_BYTES, last: size - 1 });
  }
  try {
    const entries = await listFiles(() => headFirst(set.ref.size), set.ref);
    const isUnverified = unverifiedTest(set);
    const placeOfFile = (path: string) => placeOf({ ...set, unverified: isUnverified(path) || undefined });
    const files = entries.map(({ path, size, sha256, first }) => ({ path, size, sha256, offset: first, ...placeOfFile(path) }));
    return { shard, input, files: [...files, ...printed] };
  } catch (error) {
    if (!(error instanceof UnreadResult)) throw error;
    return { shard, input, files: printed, problem: error.message };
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
