import { RECORDS } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { existsSync, path, readText } from '#runtime/files/file-platform.ts';

/** Whether a download has written its records into this folder. A local run has only shards.json, which may also be a file of the user's. */
export function isResultsFolder(folder: string): boolean {
  const has = (record: string): boolean => existsSync(path.join(folder, record));
  if (!has(RECORDS.shards)) return false;
  return (
    has(RECORDS.receipts) ||
    has(RECORDS.partial) ||
    /^\[\s*\{\s*"shard":/.test(ifPossible(() => readText(path.join(folder, RECORDS.shards))) ?? '')
  );
}
