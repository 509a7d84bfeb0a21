import { z } from 'zod';

import type { InferenceContext } from '#gateway/inference/intake.ts';
import type { BatchRow } from '#store/rows.ts';

import { saveFile } from '../files.ts';
import type { BatchUsage } from './batch-object.ts';

/** Results are read in small pages: one may have megabytes, and all together may exceed the memory. */
const RESULTS_PER_PAGE = 16;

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
      const answers = await store.batchResults(id, last, RESULTS_PER_PAGE);
      for (const answer of answers) {
        if (answer.failed !== failed) continue;
        add(usage, answer.body);
        yield Buffer.from(`${answer.body}\n`);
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
