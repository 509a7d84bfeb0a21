import { readFileSync } from 'node:fs';
import path from 'node:path';
import { runInNewContext } from 'node:vm';

/**
 * The counts and sizes at which CorpGrid handles a user's files, output or values in another way. None may change a result without a
 * message. Limits, beyond which input is refused, are in docs/reference/limits.md.
 */

/** The comparisons in comparisons.ts. Each takes its sizes from the constants that name it. */
export type Comparison = 'sizes' | 'total' | 'counts' | 'rows' | 'lines' | 'table' | 'values' | 'calls' | 'bucket';

/** `lowered` is the value in the quick tests. */
type Compared = readonly [file: string, constant: string, beyond: string, comparison: Comparison, lowered?: number];
type Tested = readonly [file: string, constant: string, beyond: string, test: string];

const KIB = 1024;

// prettier-ignore
export const COMPARED: readonly Compared[] = [
  ['contract/primitives.ts', 'INLINE_LIMIT', 'an output is an object, and not part of its vote', 'sizes'],
  ['contract/data/uploads.ts', 'CHUNKED_ABOVE_BYTES', 'a bundle travels in chunks', 'sizes', 768 * KIB],
  ['contract/data/uploads.ts', 'MAX_WHOLE_BYTES', 'the input and the output of a shard travel in chunks', 'sizes', 1280 * KIB],
  ['runtime/chunks/cut-chunks.ts', 'MIN_BYTES', 'an object may have several chunks', 'sizes'],
  ['runtime/chunks/upload-chunks.ts', 'MAX_PART_BYTES', 'an upload takes several requests', 'sizes', 768 * KIB],
  ['actors/job/sources/receive-sources.ts', 'MAX_WRITABLE_BYTES', 'the outputs of a step are marked `readOnly`', 'total', 768 * KIB],
  ['runtime/files/file-set-disk.ts', 'CHUNK_BYTES', 'a file is read in pieces', 'sizes', 64 * KIB],
  ['runtime/objects/verified-reads.ts', 'MAX_BUFFERED_BYTES', 'an object is checked while it is sent', 'sizes', 256 * KIB],
  ['runtime/chunks/object-batch.ts', 'MAX_BATCH_BYTES', 'an object travels alone, and an output is not copied', 'sizes', 768 * KIB],
  ['runtime/files/small-files.ts', 'SMALL_FILE_BYTES', 'the agent keeps a file out of the page cache', 'sizes'],
  ['runtime/files/small-files.ts', 'MEDIUM_FILE_BYTES', 'a file is read and written on another thread', 'sizes', 512 * KIB],
  ['runtime/net/large-pieces.ts', 'PIECE_BYTES', 'a body is read in pieces', 'sizes', 64 * KIB],
  ['runtime/net/deflate-blocks.ts', 'BLOCK_BYTES', 'a compressed body has several blocks', 'sizes'],
  ['runtime/objects/stream-hash.ts', 'HASH_BLOCK_BYTES', 'the coordinator hashes in a worker thread', 'sizes', 256 * KIB],
  ['sdk/client/node-uploader.ts', 'SMALL_BYTES', 'the CLI streams an upload', 'sizes'],
  ['sdk/client/pack/file-shards.ts', 'LARGE_FILE_BYTES', 'the file of a shard is not packed with others', 'sizes'],
  ['sdk/client/pack/joined-files.ts', 'PIECE_BYTES', 'a bundle is read in pieces', 'sizes', 64 * KIB],
  ['sdk/client/pack/scan/scan-group.ts', 'MIN_BYTES', 'the client caches the hashes of a folder', 'sizes', 256 * KIB],
  ['contract/data/cut-tree.ts', 'PART_WEIGHT', 'a tree is stored as parts', 'total', 256 * KIB],
  ['bin/terminal/output-printer.ts', 'BLOCK_BYTES', 'outputs are printed in several writes', 'sizes'],
  ['actors/job/sources/source-files.ts', 'SMALL_OUTPUT_BYTES', 'a step’s output is not joined with others', 'sizes'],
  ['actors/job/sources/receive-sources.ts', 'LARGE_OUTPUT_BYTES', 'a step’s output is a bundle as it is', 'sizes', 256 * KIB],
  ['actors/job/sources/source-shards.ts', 'PACK_BYTES', 'the folders for a step’s shards fill several packs', 'total', 256 * KIB],
  ['sdk/client/pack/scan/scan-group.ts', 'MIN_FILES', 'the client caches the hashes of a folder', 'counts', 8],
  ['contract/api/shard-reports.ts', 'MAX_SHARD_REPORTS', 'the client reads results in pages', 'counts', 8],
  ['actors/job/sources/source-files.ts', 'WINDOW', 'a step’s outputs are read in pages', 'counts', 8],
  ['actors/job/evidence/read-evidence.ts', 'WINDOW', 'receipts are read in pages', 'rows', 8],
  ['agent/drivers/process/walk-folder.ts', 'ENTRIES_PER_YIELD', 'the agent lists a folder in batches', 'counts', 8],
  ['sdk/client/pack/csv-table.ts', 'SAMPLE_LINES', 'rows do not decide the delimiter', 'rows', 8],
  ['contract/primitives.ts', 'INLINE_LIMIT', 'a JSON line is in a pack, and not in its row', 'lines'],
  ['sdk/client/pack/jsonl-table.ts', 'PACK_BYTES', 'JSON lines fill several packs', 'lines', 64 * KIB],
  ['runtime/files/spool.ts', 'BUFFER_BYTES', 'tables and standard input wait on disk', 'lines', 64 * KIB],
  ['actors/job/attempts/table-rows.ts', 'PAGE_BYTES', 'a shard table is read in pages', 'table', 8 * KIB],
  ['sdk/client/pack/jsonl-table.ts', 'MAX_INLINE_TABLE_BYTES', 'short JSON lines go into packs too', 'table', 32 * KIB],
  ['sdk/workers/worker-channel.ts', 'SMALL_BYTES', 'a worker’s message takes several writes', 'values'],
  ['runtime/link/large-message.ts', 'BODY_BYTES', 'bytes travel outside the head of a message', 'values'],
  ['contract/api/open-jobs.ts', 'MAX_INLINE_INPUT_BYTES', 'an argument is uploaded', 'values'],
  ['contract/api/open-jobs.ts', 'MAX_INLINE_OUTPUT_BYTES', 'a result is downloaded', 'values'],
  ['contract/agent/lease-link.ts', 'MAX_LEASE_BYTES', 'a call is stored although `durable` is off', 'values'],
  ['actors/job/open/open-job-service.ts', 'OUTPUT_PAGE_BYTES', 'results fill several responses', 'values', 64 * KIB],
  ['sdk/workers/batch-size.ts', 'MAX_CALLS', 'calls fill several batches', 'calls'],
  ['sdk/workers/map-calls.ts', 'MAX_READ_AHEAD', 'a map waits before it reads more', 'calls'],
  ['actors/job/sources/bucket-files.ts', 'SMALL_BYTES', 'a bucket’s object is not packed with others', 'bucket'],
  ['actors/job/sources/bucket-files.ts', 'PACK_BYTES', 'small objects fill several packs', 'bucket'],
  ['actors/services/buckets/prefix-writer.ts', 'SMALL_BYTES', 'a result is streamed to its bucket', 'bucket'],
  ['actors/services/buckets/bucket.ts', 'PART_BYTES', 'a result is written in parts', 'bucket'],
];

const PYTHON = 'sdk/python/src/corpgrid';
const TABLES = 'tests/unit/gateway/tables/table-builder.test.ts › reports a result with too many %s';
const TIMES = 'tests/unit/sdk/client/pack/time-limits.test.ts › keeps the times of %i files';
const LOGS = 'tests/unit/agent/attempt/attempt-reporter.test.ts › keeps the head and the tail of a stream';
const WASM = 'tests/unit/agent/drivers/wasm/warm-runner.slow.test.ts';
const OVERLAY = 'tests/unit/agent/drivers/process/regular-inputs.test.ts › give the local result of %s';
const SCRIPTS = 'tests/unit/sdk/client/pack/step-files.test.ts › has the file that %s reads, or names it as left out';
const ARGUMENTS = 'sdk/python/tests/test_thresholds.py › test_arguments_of_any_size_arrive_unchanged';
const FILES = 'sdk/python/tests/test_file_thresholds.py';
const SIZES = 'sdk/python/tests/slow/test_file_sizes.py';
const CONNECTION = 'sdk/python/tests/slow/test_real_connection.py';
const BATCHES = 'sdk/python/tests/slow/test_executor.py › test_values_on_both_sides_of_each_threshold';

/** Those that a test of their own crosses. */
// prettier-ignore
export const TESTED: readonly Tested[] = [
  ['agent/sessions/workspace/change-scanner.ts', 'MIN_RESULT_BYTES', 'only the result has a session’s new file', 'tests/faults/workspaces.slow.test.ts › continues with a large file that only the result has, and after the scratch limit'],
  ['gateway/tables/read-result.ts', 'MAX_RESULT_BYTES', 'a table says that it lacks the result', TABLES],
  ['gateway/tables/read-result.ts', 'MAX_DATA_FILES', 'a table says that it lacks the result', TABLES],
  ['gateway/tables/result-records.ts', 'MAX_VALUE_LENGTH', 'a table says that it lacks the result', TABLES],
  ['gateway/tables/result-records.ts', 'MAX_FIELDS', 'a table says that it lacks the result', TABLES],
  ['sdk/client/pack/sources/shard-links.ts', 'MAX_LINKS_BYTES', 'a shard has copies, and is not checked', 'tests/integration/local-links.slow.test.ts › a folder with more links than a row holds gets copies, and says so'],
  ['agent/drivers/process/working-directory.ts', 'MAX_COPIED.entries', 'inputs are an overlay', OVERLAY],
  ['agent/drivers/process/working-directory.ts', 'MAX_COPIED.bytes', 'inputs are an overlay', OVERLAY],
  ['runtime/files/relative-path.ts', 'MAX_DEPTH', 'an output fails its shard', 'tests/unit/agent/attempt/collect-outputs.test.ts › fails for a match that is too deep'],
  ['sdk/client/pack/pack-times.ts', 'MAX_FILES', 'files have equal times, and the job is not checked', TIMES],
  ['contract/jobs/file-times.ts', 'MAX_FILE_TIMES_BYTES', 'files have equal times, and the job is not checked', TIMES],
  ['contract/agent/attempt-report.ts', 'LOG_HEAD_BYTES', 'a log keeps its end, and marks the gap', LOGS],
  ['contract/agent/attempt-report.ts', 'LOG_TAIL_BYTES', 'a log keeps its end, and marks the gap', LOGS],
  ['agent/drivers/wasm/wasm-driver.ts', 'MAX_PIPED_INPUT_BYTES', 'a module reads its input from a file', `${WASM} › leaves a large input to a runner`],
  ['agent/drivers/wasm/outbox.ts', 'STDOUT_BYTES', 'a module’s output takes several frames', `${WASM} › is complete and in order`],
  ['contract/jobs/comparator.ts', 'COMPARABLE_BYTES', 'results agree only if their bytes do', 'tests/unit/contract/jobs/comparator.test.ts › never for bytes'],
  ['sdk/client/results/json-array-file.ts', 'SMALL_BYTES', 'receipts are read line by line', 'tests/support/thresholds/comparisons.ts › each row of a long CSV file'],
  ['sdk/workers/describe-thrown.ts', 'MAX_CAUSES', 'an error says that it lacks causes', 'tests/unit/sdk/workers/values.test.ts › ends a chain of %i errors'],
  ['actors/job/attempts/attempt-spec.ts', 'MESSAGE_BYTES', 'the list of a merge’s inputs is an object', 'tests/unit/actors/job/attempt-spec.test.ts › a merge of %i outputs'],
  ['actors/job/advice/unchanged-outputs.ts', 'MAX_CHECKED_SHARDS', 'a warning says that later shards were not checked', 'tests/unit/actors/job/unchanged-outputs.test.ts › a stale target of make'],
  ['sdk/client/retry/retry-job.ts', 'MAX_COMPARED_BYTES', 'a retry’s note does not name the changed files', 'tests/unit/sdk/client/retry/retry-job.test.ts › says that it uses the old files'],
  ['sdk/client/late-inputs.ts', 'MIN_LATE_BYTES', 'a job starts during its upload', 'tests/unit/sdk/client/late-inputs.test.ts › uploads only several inputs of some size'],
  ['sdk/client/pack/step-files.ts', 'MAX_SCRIPTS', 'another step’s file stays, with a message', SCRIPTS],
  ['sdk/client/pack/step-files.ts', 'MAX_SCRIPT_BYTES', 'another step’s file stays, with a message', SCRIPTS],
  [`${PYTHON}/_worker/module_values.py`, '_MAX_READ_BYTES', 'a read-only memmap counts by its time', 'sdk/python/tests/test_late_changes.py › test_a_change_of_a_mapped_file'],
  [`${PYTHON}/_program/changes.py`, '_MAX_VALUE_BYTES', 'a changed value stays, and its use raises', 'sdk/python/tests/test_changes.py › test_a_large_changed_value'],
  [`${PYTHON}/_pickling.py`, '_SHARED_BYTES', 'a repeated argument is a file', ARGUMENTS],
  [`${PYTHON}/_pickling.py`, '_PAYLOAD_BYTES', 'a pickle is cut around the value', ARGUMENTS],
  [`${PYTHON}/_pickling.py`, '_LARGE_BYTES', 'an argument is a file', ARGUMENTS],
  [`${PYTHON}/_pickling.py`, '_COPIED_BYTES', 'an argument is uploaded without a copy', ARGUMENTS],
  [`${PYTHON}/_pickling.py`, 'MAX_FILES', 'large arguments share one file', ARGUMENTS],
  [`${PYTHON}/_open_job.py`, '_INLINE_BYTES', 'a batch is uploaded', BATCHES],
  [`${PYTHON}/_open_job.py`, '_INLINE_BUDGET_BYTES', 'smaller batches are uploaded too', `${CONNECTION} › test_a_job_keeps_a_bounded_amount`],
  [`${PYTHON}/_open_job.py`, '_SMALL_INLINE_BYTES', 'a batch of a large job is uploaded', `${CONNECTION} › test_a_job_keeps_a_bounded_amount`],
  [`${PYTHON}/_object_batch.py`, 'MAX_BATCH_BYTES', 'an object travels alone', `${CONNECTION} › test_text_crosses_a_slow_link`],
  [`${PYTHON}/_chunks.py`, '_PART_BYTES', 'an upload takes several requests', BATCHES],
  [`${PYTHON}/_batches.py`, '_MAX_BYTES', 'calls fill several batches', BATCHES],
  [`${PYTHON}/_batches.py`, '_MAX_CALLS', 'calls fill several batches', BATCHES],
  [`${PYTHON}/_batches.py`, 'MAX_BUNDLES', 'calls fill several batches', BATCHES],
  [`${PYTHON}/_worker/messages.py`, 'BATCH_BYTES', 'a worker hands back the rest of its batch', BATCHES],
  [`${PYTHON}/_chunks.py`, 'CHUNK_BYTES', 'files are uploaded in chunks', `${SIZES} › test_files_are_as_on_the_client`],
  [`${PYTHON}/_file_set.py`, '_HELD_BYTES', 'files are read twice', `${SIZES} › test_files_are_as_on_the_client`],
  [`${PYTHON}/_bundles.py`, '_MAX_ENTRIES', 'files fill several bundles', `${SIZES} › test_files_are_as_on_the_client`],
  [`${PYTHON}/_bundles.py`, '_PART_WEIGHT', 'files are stored as parts', `${SIZES} › test_files_are_as_on_the_client`],
  [`${PYTHON}/_file_set.py`, '_MAX_TIMES_BYTES', 'the worker sets some times', `${SIZES} › test_the_worker_sets_the_times`],
  [`${PYTHON}/_files/inputs.py`, '_MAX_FOLDERS', 'a miss sends only its part of the project', `${FILES} › test_a_missed_file_is_sent`],
  [`${PYTHON}/_files/inputs.py`, '_PROJECT_FILES', 'a miss sends only its part of the project', `${FILES} › test_a_missed_file_is_sent`],
  [`${PYTHON}/_files/inputs.py`, '_PROJECT_BYTES', 'a miss sends only its part of the project', `${FILES} › test_a_missed_file_is_sent`],
  [`${PYTHON}/_files/inputs.py`, '_MAX_OUTPUT_BYTES', 'an update of an output is refused', `${FILES} › test_an_existing_output`],
  [`${PYTHON}/_worker/output.py`, 'LIVE_BYTES', 'printed text travels with the result', 'sdk/python/tests/test_worker_files.py › test_text_and_log_records_beyond'],
  [`${PYTHON}/_environment/own_code.py`, 'MAX_UNIMPORTED_FILES', 'files stay, and their use fails', `${FILES} › test_the_files_of_an_own_package`],
  [`${PYTHON}/_environment/own_code.py`, 'MAX_DATA_BYTES', 'files stay, and their use fails', `${FILES} › test_the_files_of_an_own_package`],
  [`${PYTHON}/_workflow.py`, '_SHARED_BYTES', 'files stay, and their use fails', `${FILES} › test_the_undeclared_files_of_a_workflow`],
  [`${PYTHON}/_workflow.py`, '_CHANGED_BYTES', 'files stay, and their use fails', `${FILES} › test_the_undeclared_files_of_a_workflow`],
  [`${PYTHON}/_workflow.py`, '_MENTIONED_BYTES', 'files stay, and their use fails', `${FILES} › test_the_undeclared_files_of_a_workflow`],
  [`${PYTHON}/_workflow.py`, '_MAX_LINKED', 'the workflow fails', `${FILES} › test_the_entries_of_a_workflows_linked_folders`],
  ['agent/drivers/process/working-directory.ts', 'MAX_COPIED.workerBytes', 'a worker’s files are an overlay', `${SIZES} › test_files_are_as_on_the_client`],
];

export const ROOT = path.join(import.meta.dirname, '..', '..', '..');

/** Matches the value in the definition of a constant, in TypeScript and Python. */
export function definitionOf(constant: string): RegExp {
  return new RegExp(String.raw`(?<=^(?:export )?(?:const )?${constant} = )[^;#\n]+`, 'm');
}

/** Reads a constant from the source, so that the product need not export it. */
export function valueOf(file: string, constant: string): number {
  const [defined = '', field] = constant.split('.');
  const text = definitionOf(defined).exec(readFileSync(path.join(ROOT, file), 'utf8'))?.[0];
  if (text === undefined) throw new Error(`${file} does not define ${constant}: update the table of thresholds`);
  const value = text.replaceAll(/\b[A-Z_]+\b/g, (name) => String(name === 'MIB' ? KIB * KIB : valueOf(file, name)));
  return Number(runInNewContext(field === undefined ? value : `(${value}).${field}`));
}
