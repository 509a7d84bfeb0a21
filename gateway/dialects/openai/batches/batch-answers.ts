import { z } from 'zod';

import { keepStream } from '#actors/services/storage/want-object.ts';
import type { InferenceContext } from '#gateway/inference/intake.ts';
import type { BatchResultRow, BatchRow } from '#store/rows.ts';

import { openFile, saveFile } from '../files.ts';
import type { BatchInput } from './batch-input.ts';
import type { BatchUsage } from './batch-object.ts';

const PAGE = { results: 256, bytes: 1024 * 1024 };
/** A longer answer is stored as an object. */
const MAX_ROW_CHARACTERS = 256 * 1024;
/** An answer's line, its response, its body, and the list of its vectors or choices. */
const SPLIT_LEVELS = 4;

const Count = z.number().default(0);
/** The usage in a response of the endpoints that batches support. */
const Answered = z.object({
  response: z.object({
    body: z.object({
      usage: z.object({
        prompt_tokens: Count,
        completion_tokens: Count,
        prompt_tokens_details: z.object({ cached_tokens: Count }).nullish(),
        completion_tokens_details: z.object({ reasoning_tokens: Count }).nullish(),
        input_tokens: z.number().optional(),
        output_tokens: z.number().optional(),
        input_tokens_details: z.object({ cached_tokens: Count }).nullish(),
        output_tokens_details: z.object({ reasoning_tokens: Count }).nullish(),
      }),
    }),
  }),
});

function emptyUsage(): BatchUsage {
  const input = { cached_tokens: 0 };
  const output = { reasoning_tokens: 0 };
  return { input_tokens: 0, input_tokens_details: input, output_tokens: 0, output_tokens_details: output, total_tokens: 0 };
}

function add(usage: BatchUsage, answer: string): void {
  const { data } = Answered.safeParse(JSON.parse(answer));
  if (data === undefined) return;
  const given = data.response.body.usage;
  const input = given.input_tokens ?? given.prompt_tokens;
  const output = given.output_tokens ?? given.completion_tokens;
  usage.input_tokens += input;
  usage.input_tokens_details.cached_tokens += (given.input_tokens_details ?? given.prompt_tokens_details)?.cached_tokens ?? 0;
  usage.output_tokens += output;
  usage.output_tokens_details.reasoning_tokens += (given.output_tokens_details ?? given.completion_tokens_details)?.reasoning_tokens ?? 0;
  usage.total_tokens += input + output;
}

export function outputTokensOf(body: object): number {
  const usage = Answered.safeParse({ response: { body } }).data?.response.body.usage;
  return usage?.output_tokens ?? usage?.completion_tokens ?? 0;
}

/** The JSON of a value in pieces, because an answer may have hundreds of megabytes. */
function* jsonPieces(value: unknown, levels = SPLIT_LEVELS): Generator<string> {
  const isArray = Array.isArray(value);
  if (levels === 0 || !(isArray || (value instanceof Object && value.constructor === Object && !('toJSON' in value))))
    return yield JSON.stringify(value) ?? 'null';
  const members = Object.entries(value).filter(([, member]) => isArray || member !== undefined);
  yield isArray ? '[' : '{';
  for (const [n, [key, member]] of members.entries()) {
    yield `${n === 0 ? '' : ','}${isArray ? '' : `${JSON.stringify(key)}:`}`;
    yield* jsonPieces(member, levels - 1);
  }
  yield isArray ? ']' : '}';
}

/** The stored form of an answer. The row of one that is stored as an object has only its usage. */
export async function keepAnswer(
  { args }: InferenceContext,
  answer: { readonly response: { readonly body: object } },
): Promise<Pick<BatchResultRow, 'body' | 'object'>> {
  async function* read(): AsyncGenerator<Uint8Array> {
    for (const piece of jsonPieces(answer)) yield Buffer.from(piece);
  }
  let body = '';
  for (const piece of jsonPieces(answer)) if ((body += piece).length > MAX_ROW_CHARACTERS) break;
  if (body.length <= MAX_ROW_CHARACTERS) return { body };
  const { sha256 } = await keepStream(args.services, read, args.host.clock.wall());
  return { body: JSON.stringify(Answered.safeParse(answer).data ?? {}), object: sha256 };
}

const UNANSWERED = {
  batch_cancelled: 'The batch was cancelled before this request was answered.',
  batch_expired: 'The batch expired before this request was answered.',
};

/** Stores an error for each line that has no result. */
export async function recordUnanswered(
  { args: { services, randomId } }: InferenceContext,
  { id }: BatchRow,
  input: BatchInput,
  answered: ReadonlySet<number>,
  code: keyof typeof UNANSWERED,
): Promise<void> {
  const error = { code, message: UNANSWERED[code] };
  for (let line = 0; line < input.lines;) {
    const rows: BatchResultRow[] = [];
    for (; line < input.lines && rows.length < PAGE.results; line++) {
      if (answered.has(line)) continue;
      const result = { id: `batch_req_${randomId()}`, custom_id: (await input.read(line)).custom_id, response: null, error };
      rows.push({ line, failed: true, body: JSON.stringify(result) });
    }
    await services.retrying(() => services.store.recordBatchResults(id, rows));
  }
}

/** Writes a batch's responses to a file, one per line; `file` is null if there are none. `failed` selects the errors or the successes. */
export async function saveAnswers(
  context: InferenceContext,
  { id, tenant, apiKey }: BatchRow,
  failed: boolean,
): Promise<{ readonly file: string | null; readonly usage: BatchUsage }> {
  const { store } = context.args.services;
  let usage = emptyUsage();
  if (!(await store.answeredLines(id)).some((line) => line.failed === failed)) return { file: null, usage };

  async function* read(): AsyncGenerator<Uint8Array> {
    // Reset, because the content is read more than once.
    usage = emptyUsage();
    for (let last = -1; ;) {
      const answers = await store.batchResults(id, last, PAGE);
      for (const answer of answers) {
        if (answer.failed !== failed) continue;
        add(usage, answer.body);
        if (answer.object !== undefined) yield* await openFile(context, { id: `a response of ${id}`, sha256: answer.object });
        yield Buffer.from(answer.object === undefined ? `${answer.body}\n` : '\n');
      }
      const end = answers.at(-1);
      if (end === undefined) return;
      last = end.line;
    }
  }
  const filename = `${id}_${failed ? 'error' : 'output'}.jsonl`;
  // An admin may have handed the batch over since it started.
  const owner = (await store.findBatch(id))?.owner;
  const { id: file } = await saveFile(context, { tenant, apiKey, owner, purpose: 'batch_output', filename, read });
  return { file, usage };
}
