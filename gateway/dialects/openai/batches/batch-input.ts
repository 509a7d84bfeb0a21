import { isUtf8 } from 'node:buffer';
import { crc32 } from 'node:zlib';

import { z } from 'zod';

import type { Services } from '#actors/services.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { CLIENT_JSON, parseExactJson } from '#contract/inference/exact-json.ts';
import { isTextTooDeep, MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';
import { DamagedObject } from '#runtime/objects/verified-reads.ts';

import type { BatchError } from './batch-object.ts';

/** The input file of a batch. It is validated as a stream, and each line is read again when it runs. */

/** One line of the input. Other fields are ignored. */
const BatchLine = z.object({
  custom_id: z.string().min(1).max(512),
  method: z.literal('POST'),
  url: z.string().max(200),
  body: z.record(z.string(), z.unknown()),
});
export type BatchLine = z.infer<typeof BatchLine>;

/** This limit includes blank lines. */
const MAX_FILE_LINES = 2 * MAX_BATCH_LINES;
/** A character has at most three bytes. */
const MAX_HELD_BYTES = 3 * MAX_BATCH_LINE_BYTES + 1024;
const MAX_ERRORS = 100;
/** Short lines are read together. */
const PAGE_BYTES = 64 * 1024;
/** A request is held as bytes, as text, parsed, and in the message to its device. */
const MEMORY_PER_BYTE = 8;
const MEMORY_PER_TOKEN = 16;
/** It is held as the device has sent it, and in the form of the response. */
const MEMORY_PER_LOGPROB = 512;
/** The usual number applies to a request without a limit, and to a vector of 4,096 dimensions. */
const ANSWER_TOKENS = { usual: 1_024, most: 128 * 1_024 };
const NEWLINE = 0x0a;

/** The numbers that the index has for each line. */
type IndexEntry = [start: number, length: number, checksum: number, memory: number];
const ENTRY_LENGTH = 4;

/**
 * Returns the index of the requests, for `BatchInput`. If there are errors, no line is run.
 *
 * @param onLine gets each valid request with its number
 */
export async function validateInput(
  chunks: AsyncIterable<Uint8Array>,
  endpoint: string,
  onLine: (request: BatchLine, line: number) => void,
): Promise<{ readonly index: Uint32Array; readonly errors: BatchError[] }> {
  const index: number[] = [];
  const errors: BatchError[] = [];
  const seen = new Set<string>();
  let line = 0;
  for await (const { start, bytes } of linesOf(chunks)) {
    const request = parseRequest(bytes, endpoint, seen);
    line += 1;
    if (request !== null && 'code' in request) errors.push({ ...request, line });
    else if (request !== null) {
      onLine(request, seen.size);
      seen.add(request.custom_id);
      index.push(...([start, bytes.length, crc32(bytes), memoryOf(request, bytes.length)] satisfies IndexEntry));
    }
    if (seen.size > MAX_BATCH_LINES || line > MAX_FILE_LINES) {
      errors.push({ ...problem('too_many_tasks', `A batch has at most ${MAX_BATCH_LINES} lines.`), line: MAX_BATCH_LINES + 1 });
      break;
    }
    if (errors.length === MAX_ERRORS) break;
  }
  if (seen.size === 0 && errors.length === 0) errors.push({ ...problem('empty_file', 'The input file has no lines.'), line: 1 });
  return { index: Uint32Array.from(index), errors };
}

/** A line that is too long is cut short, after more than `MAX_HELD_BYTES`. */
async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<{ readonly start: number; readonly bytes: Buffer }> {
  let parts: Uint8Array[] = [];
  let start = 0;
  let length = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      const end = chunk.indexOf(NEWLINE, at) + 1 || chunk.length;
      if (length <= MAX_HELD_BYTES) parts.push(chunk.subarray(at, end));
      length += end - at;
      at = end;
      if (chunk[end - 1] !== NEWLINE) break;
      yield { start, bytes: Buffer.concat(parts) };
      start += length;
      parts = [];
      length = 0;
    }
  }
  yield { start, bytes: Buffer.concat(parts) };
}

function problem(code: string, message: string, param: string | null = null): Omit<BatchError, 'line'> {
  return { code, message, param };
}

/** Null for a blank line. */
function parseRequest(bytes: Buffer, endpoint: string, seen: ReadonlySet<string>): BatchLine | ReturnType<typeof problem> | null {
  const text = bytes.toString().trim();
  if (bytes.length > MAX_HELD_BYTES || text.length > MAX_BATCH_LINE_BYTES)
    return problem('request_too_large', `A line has at most ${sizeText(MAX_BATCH_LINE_BYTES)}.`);
  if (text === '') return null;
  if (!isUtf8(bytes)) return problem('invalid_json_line', 'This line is not UTF-8. Save the file as UTF-8.');
  if (isTextTooDeep(text)) return problem('invalid_request', `A line is nested at most ${MAX_JSON_DEPTH} levels deep.`);
  const value = parseExactJson(text, CLIENT_JSON);
  if (value === undefined) return problem('invalid_json_line', 'This line is not parseable as valid JSON.');
  const { data, error } = BatchLine.safeParse(value);
  const issue = error?.issues[0];
  if (data === undefined) return problem('invalid_request', `This line is not a valid request: ${issue?.message}`, issue?.path.join('.'));
  if (data.url !== endpoint) return problem('mismatched_endpoint', `This line is for '${data.url}', the batch for '${endpoint}'.`, 'url');
  if (data.body['stream'] === true) return problem('invalid_request', 'A line of a batch cannot be streamed.', 'body.stream');
  if (seen.has(data.custom_id))
    return problem('duplicate_custom_id', `'${data.custom_id}' is the custom_id of another line too.`, 'custom_id');
  return data;
}

/** Estimates the vectors or choices that a request asks for. A list of token ids is one input. */
export function answersOf({ url, body: { input, prompt, n } }: BatchLine): number {
  const inputs = url === '/v1/embeddings' ? input : prompt;
  const count = Array.isArray(inputs) && typeof inputs[0] !== 'number' ? inputs.length : 1;
  return Math.min(10_000, Math.max(1, count * (typeof n === 'number' ? n : 1)) || 1);
}

/** Estimates the bytes of a request and its answer. Nothing has checked the types of its fields yet. */
function memoryOf(request: BatchLine, length: number): number {
  const { max_completion_tokens: newer, max_tokens: older, max_output_tokens: output, logprobs, top_logprobs: top, echo } = request.body;
  const within = (value: unknown, most: number): number => (typeof value === 'number' && value > 0 ? Math.min(value, most) : 0);
  const tokens = within(newer ?? older ?? output, ANSWER_TOKENS.most) || ANSWER_TOKENS.usual;
  const perLogprobs = logprobs == null || logprobs === false ? 0 : (1 + within(top ?? logprobs, 20)) * MEMORY_PER_LOGPROB;
  const perAnswer = Math.max(tokens, ANSWER_TOKENS.usual) * MEMORY_PER_TOKEN + tokens * perLogprobs;
  // An echoed prompt has log-probabilities too, and a token about four bytes.
  const perByte = MEMORY_PER_BYTE + (echo === true ? perLogprobs / 4 : 0);
  return Math.min(2 ** 31, length * perByte + answersOf(request) * perAnswer);
}

/** The requests of a valid input, of which only the index and one page stay in memory. */
export class BatchInput {
  readonly #services: Pick<Services, 'objects' | 'retrying'>;
  readonly #file: ObjectRef;
  readonly #index: Uint32Array;
  #page: { readonly start: number; readonly bytes: Promise<Uint8Array> } | undefined;

  constructor(services: Pick<Services, 'objects' | 'retrying'>, file: ObjectRef, index: Uint32Array) {
    this.#services = services;
    this.#file = file;
    this.#index = index;
  }

  get lines(): number {
    return this.#index.length / ENTRY_LENGTH;
  }

  /** The estimated bytes that requests and answers take while these lines run in turn. */
  memoryOf(lines: readonly number[]): number {
    return Math.max(...lines.map((line) => this.#entry(line)[3]));
  }

  /** @throws DamagedObject if the file has changed or vanished since it was validated */
  async read(line: number): Promise<BatchLine> {
    const [start, length, checksum] = this.#entry(line);
    let page = this.#page;
    if (page === undefined || start < page.start || start + length > page.start + PAGE_BYTES)
      page = { start, bytes: this.#readRange(start, Math.max(length, PAGE_BYTES)) };
    if (length <= PAGE_BYTES) this.#page = page;
    const bytes = (await page.bytes).subarray(start - page.start, start - page.start + length);
    if (crc32(bytes) !== checksum) throw new DamagedObject(this.#file.sha256);
    return BatchLine.parse(parseExactJson(new TextDecoder().decode(bytes).trim(), CLIENT_JSON));
  }

  #entry(line: number): IndexEntry {
    return [...this.#index.subarray(line * ENTRY_LENGTH, (line + 1) * ENTRY_LENGTH)] as IndexEntry;
  }

  #readRange(first: number, length: number): Promise<Uint8Array> {
    const { objects, retrying } = this.#services;
    const { sha256, size } = this.#file;
    return retrying(async () => {
      const range = { first, last: Math.min(size, first + length) - 1 };
      const opened = await (objects.openUnchecked?.(sha256, range) ?? objects.open(sha256, range));
      return opened === null ? new Uint8Array() : joinChunks(opened.stream);
    });
  }
}
