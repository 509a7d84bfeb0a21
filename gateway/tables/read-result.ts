import { buffer } from 'node:stream/consumers';

import type { ShardReport } from '#contract/api/shard-reports.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import type { FileEntry } from '#runtime/files/file-entry.ts';
import { FileSetError, outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { ByteRange } from '#runtime/objects/objects.ts';

import { DAMAGE_FIELD, recordsOf, type Reading, type ResultRecord, UnreadResult } from './result-records.ts';

/** Parsing more would hold up the coordinator's other work. */
const MAX_RESULT_BYTES = MIB;
const MAX_DATA_FILES = 16;
/** Enough of a file to tell whether it is text. */
const SAMPLE_BYTES = 64 * 1024;
const DATA_FILE = /\.(json|jsonl|ndjson|csv|tsv)$/i;

/** Opens an output that is too large to be in its report. Null if it is lost. */
export type OpenStored = (output: ObjectRef, range?: ByteRange) => Promise<AsyncIterable<Uint8Array> | null>;

type Read = (range?: ByteRange) => AsyncIterable<Uint8Array>;

function tooLarge(what: string): UnreadResult {
  return new UnreadResult(`a table reads at most ${sizeText(MAX_RESULT_BYTES)} of a shard, and ${what} more`);
}

async function verified(chunks: AsyncIterable<Uint8Array>, { sha256 }: ObjectRef): Promise<Buffer> {
  const bytes = await buffer(chunks);
  if (sha256Hex(bytes) !== sha256) throw new UnreadResult('the stored result is damaged');
  return bytes;
}

/** Reads a shard's output from its report, or else from the store. The reader throws UnreadResult if the output is lost. */
export function readerOf({ outputBase64 }: { readonly outputBase64?: string | undefined }, output: ObjectRef, open: OpenStored): Read {
  return async function* (range) {
    const { first = 0, last = output.size } = range ?? {};
    const chunks = outputBase64 === undefined ? await open(output, range) : [Buffer.from(outputBase64, 'base64').subarray(first, last + 1)];
    if (chunks === null) throw new UnreadResult('the result is missing from the store');
    yield* chunks;
  };
}

/** The records of a shard's standard output, or of the data files among its declared outputs. @throws UnreadResult */
export async function readResult(shard: ShardReport, open: OpenStored, reading: Reading): Promise<ResultRecord[]> {
  const { output, outputPatterns } = shard;
  if (output === null) return [];
  const read = readerOf(shard, output, open);
  if (outputPatterns !== undefined) return readDeclared(read, output, reading);
  if (output.size > MAX_RESULT_BYTES) throw tooLarge('the result has');
  return recordsOf(await verified(read(), output), '', reading);
}

/** The files of a set with their positions in it, so that large ones can be skipped. */
export async function listFiles(read: Read, { size }: ObjectRef): Promise<(FileEntry & { readonly first: number })[]> {
  try {
    return await readFileSet(read(), (reader) => {
      const problem = outputsProblem(reader, size);
      if (problem !== null) throw new FileSetError(problem);
      let end = reader.listingBytes;
      return reader.entries.flatMap((entry) => (entry.type === 'file' ? { ...entry, first: (end += entry.size) - entry.size } : []));
    });
  } catch (error) {
    throw error instanceof FileSetError ? new UnreadResult(`the outputs were refused: ${error.message}`) : error;
  }
}

async function readDeclared(read: Read, output: ObjectRef, reading: Reading): Promise<ResultRecord[]> {
  const files = await listFiles(read, output);
  const contentsOf = (file: (typeof files)[number]): Promise<Buffer> =>
    verified(read({ first: file.first, last: file.first + file.size - 1 }), file);
  const data = files.filter(({ path, size }) => DATA_FILE.test(path) && size > 0);
  const [only] = files;
  if (data.length === 0 && files.length === 1 && only !== undefined && only.size > 0) {
    const isLarge = only.size > MAX_RESULT_BYTES;
    const bytes = await (isLarge ? buffer(read({ first: only.first, last: only.first + SAMPLE_BYTES - 1 })) : contentsOf(only));
    // A picture is a complete result without any field.
    if (bytes.includes(0)) return [];
    if (isLarge) throw tooLarge(`${only.path} has`);
    return recordsOf(bytes, only.path, reading);
  }
  if (data.length > MAX_DATA_FILES) throw new UnreadResult(`a table reads at most ${MAX_DATA_FILES} JSON and CSV files of a shard`);
  if (data.reduce((sum, { size }) => sum + size, 0) > MAX_RESULT_BYTES) throw tooLarge('its JSON and CSV files have');
  const parts: Part[] = [];
  for (const file of data) parts.push({ path: file.path, records: recordsOf(await contentsOf(file), file.path, reading) });
  return joined(parts);
}

interface Part {
  readonly path: string;
  readonly records: ResultRecord[];
}

/**
 * A file with one record adds its fields to every row. A field that two files have with different values is prefixed with the later file's
 * name.
 */
function joined(parts: readonly Part[]): ResultRecord[] {
  const shared = new Map<string, string>();
  const add = (to: Map<string, string>, { path }: Part, record: ResultRecord): Map<string, string> => {
    for (const [name, value] of record) to.set((to.get(name) ?? value) === value ? name : `${path.replace(DATA_FILE, '')}.${name}`, value);
    return to;
  };
  const isSingle = ({ records }: Part): boolean => records.length === 1 && records[0]?.has(DAMAGE_FIELD) === false;
  for (const part of parts.filter(isSingle)) for (const record of part.records) add(shared, part, record);
  const lists = parts.filter((part) => !isSingle(part));
  const count = lists.reduce((sum, { records }) => sum + records.length, 0);
  if (count * shared.size > MAX_RESULT_BYTES) throw new UnreadResult('the files of this shard give too many cells');
  return count === 0 ? [shared] : lists.flatMap((part) => part.records.map((record) => add(new Map(shared), part, record)));
}
