import { z } from 'zod';

import { sizeText } from '#contract/data/size-text.ts';
import { CLIENT_JSON, parseExactJson } from '#contract/inference/exact-json.ts';
import { isTooDeep, MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { BatchRow } from '#store/rows.ts';

/** The completion window of a batch. */
export const WINDOW_SECONDS = 86_400;

/** The total usage of a batch, with the field names of the Responses API. */
const BatchUsage = z.object({
  input_tokens: z.number(),
  input_tokens_details: z.object({ cached_tokens: z.number() }),
  output_tokens: z.number(),
  output_tokens_details: z.object({ reasoning_tokens: z.number() }),
  total_tokens: z.number(),
});
export type BatchUsage = z.infer<typeof BatchUsage>;

/** A batch, as OpenAI's API shows it. Times are seconds since 1970. */
const Time = z.number().int().nullable();
export const BatchObject = z.object({
  id: z.string(),
  object: z.literal('batch'),
  endpoint: z.string(),
  model: z.string().nullable(),
  errors: z
    .object({
      object: z.literal('list'),
      data: z.array(z.object({ code: z.string(), message: z.string(), param: z.string().nullable(), line: z.number().nullable() })),
    })
    .nullable(),
  input_file_id: z.string(),
  completion_window: z.string(),
  status: z.enum(['validating', 'failed', 'in_progress', 'finalizing', 'completed', 'expired', 'cancelling', 'cancelled']),
  output_file_id: z.string().nullable(),
  error_file_id: z.string().nullable(),
  created_at: z.number(),
  in_progress_at: Time,
  expires_at: Time,
  finalizing_at: Time,
  completed_at: Time,
  failed_at: Time,
  expired_at: Time,
  cancelling_at: Time,
  cancelled_at: Time,
  request_counts: z.object({ total: z.number(), completed: z.number(), failed: z.number() }),
  metadata: z.record(z.string(), z.string()).nullable(),
  /** The usage of the responses in the output file. */
  usage: BatchUsage.optional(),
});
export type BatchObject = z.infer<typeof BatchObject>;

/** Serializes a batch for the store. It contains user text, so characters that the database cannot read are replaced. */
export function batchText(batch: BatchObject): string {
  return JSON.stringify(batch, (_key, value: unknown) => (typeof value === 'string' ? storableText(value) : value));
}

/** The stored state; a cancel request may not have reached the batch's coordinator yet. */
export function parseBatch({ body, open, cancelAt }: BatchRow): BatchObject {
  const batch = BatchObject.parse(JSON.parse(body));
  return open && cancelAt !== null ? { ...batch, status: 'cancelling', cancelling_at: Math.floor(cancelAt / 1_000) } : batch;
}

/** One line of the input. Other fields are ignored. */
export const BatchLine = z.object({
  custom_id: z.string().min(1).max(512),
  method: z.literal('POST'),
  url: z.string().max(200),
  body: z.record(z.string(), z.unknown()),
});
export type BatchLine = z.infer<typeof BatchLine>;

export const MAX_BATCH_LINES = 50_000;
/** This limit includes blank lines, of which a file could have more than an array can hold. */
const MAX_FILE_LINES = 2 * MAX_BATCH_LINES;
/** In characters; the same number as the byte limit of a single HTTP request. */
export const MAX_BATCH_LINE_BYTES = 8 * 1024 * 1024;
/** Characters read in one step, during which the event loop serves no other request. */
const CHARACTERS_PER_STEP = 1024 * 1024;
const MAX_ERRORS = 100;

type LineError = NonNullable<BatchObject['errors']>['data'][number];

/**
 * Parses the input. If there are errors, no line is run.
 *
 * @param pause yields to the event loop, because the file may have hundreds of megabytes
 */
export async function readLines(
  text: string,
  endpoint: string,
  pause: () => Promise<void>,
): Promise<{ lines: BatchLine[]; errors: LineError[] }> {
  const lines: BatchLine[] = [];
  const errors: LineError[] = [];
  const seen = new Set<string>();
  const raw = text.split('\n', MAX_FILE_LINES + 1);
  const addError = (index: number, code: string, message: string, param: string | null = null): void => {
    if (errors.length < MAX_ERRORS) errors.push({ code, message, param, line: index + 1 });
  };
  let read = 0;
  for (const [index, whole] of raw.entries()) {
    if ((read += whole.length) > CHARACTERS_PER_STEP) {
      await pause();
      read = 0;
    }
    const line = whole.trim();
    if (line === '') continue;
    if (line.length > MAX_BATCH_LINE_BYTES) {
      addError(index, 'request_too_large', `A line has at most ${sizeText(MAX_BATCH_LINE_BYTES)}.`);
      continue;
    }
    const value = parseExactJson(line, CLIENT_JSON);
    if (value === undefined) {
      addError(index, 'invalid_json_line', 'This line is not parseable as valid JSON.');
      continue;
    }
    if (isTooDeep(value)) {
      addError(index, 'invalid_request', `A line is nested at most ${MAX_JSON_DEPTH} levels deep.`);
      continue;
    }
    const parsed = BatchLine.safeParse(value);
    if (!parsed.success) {
      const issue = parsed.error.issues[0];
      addError(index, 'invalid_request', `This line is not a valid request: ${issue?.message ?? ''}`, issue?.path.join('.') ?? null);
    } else if (parsed.data.url !== endpoint) {
      addError(index, 'mismatched_endpoint', `This line is for '${parsed.data.url}', the batch for '${endpoint}'.`, 'url');
    } else if (parsed.data.body['stream'] === true) {
      addError(index, 'invalid_request', 'A line of a batch cannot be streamed.', 'body.stream');
    } else if (seen.has(parsed.data.custom_id)) {
      addError(index, 'duplicate_custom_id', `'${parsed.data.custom_id}' is the custom_id of another line too.`, 'custom_id');
    } else {
      seen.add(parsed.data.custom_id);
      lines.push(parsed.data);
    }
  }
  if (lines.length > MAX_BATCH_LINES || raw.length > MAX_FILE_LINES)
    addError(MAX_BATCH_LINES, 'too_many_tasks', `A batch has at most ${MAX_BATCH_LINES} lines.`);
  if (lines.length === 0 && errors.length === 0) addError(0, 'empty_file', 'The input file has no lines.');
  return { lines, errors };
}
