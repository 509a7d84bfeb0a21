import { z } from 'zod';

import type { TaskValues } from '#actors/generation/generation-sink.ts';
import { MAX_TOKENIZED, ModelTask } from '#contract/inference/generation.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import { admitAndParse, type Call, type InferenceContext } from '#gateway/inference/intake.ts';
import { checkFinal } from '#gateway/inference/request/final-check.ts';
import { ModelName, optional, Text, Token } from '#gateway/inference/request/schema-parts.ts';
import { startTask } from '#gateway/inference/task.ts';
import { GridError } from '#runtime/errors.ts';

import { BadChatRequest, openAiError } from './errors.ts';
import { bodyParser } from './request-body.ts';

/** `POST /v1/tokenize` and `POST /v1/detokenize`. They accept and return the field names of both llama-server and vLLM. */

export const TokenizeBody = z.strictObject({
  model: ModelName,
  // llama-server's.
  content: optional(Text),
  add_special: optional(z.boolean()),
  parse_special: optional(z.boolean()),
  // vLLM's.
  prompt: optional(Text),
  add_special_tokens: optional(z.boolean()),
});
export const DetokenizeBody = z.strictObject({ model: ModelName, tokens: z.array(Token).max(MAX_TOKENIZED) });

const IDS_ONLY = 'Only token ids are returned; /detokenize returns their text.';
const parseTokenize = bodyParser(TokenizeBody, {
  messages: "Send a text as 'content' or 'prompt'.",
  with_pieces: IDS_ONLY,
  return_token_strs: IDS_ONLY,
});
const parseDetokenize = bodyParser(DetokenizeBody);

interface TokenizerRequest {
  readonly model: string;
  readonly task: ModelTask;
  readonly ignored: readonly string[];
  /** The request field that holds the input. */
  readonly field: string;
  /** Undefined if the values lack the result. */
  readonly render: (values: TaskValues) => object | undefined;
}

function tokenizeRequest(body: unknown): TokenizerRequest {
  const { data, ignored } = parseTokenize(body);
  const text = data.content ?? data.prompt;
  if (text == null) throw new BadChatRequest('missing_required_parameter', 'content', "Missing required parameter: 'content' or 'prompt'.");
  const field = data.content == null ? 'prompt' : 'content';
  if (data.content != null && data.prompt != null) ignored.push('prompt');
  // Each server's default goes with its name for the text.
  const addSpecial = data.add_special ?? data.add_special_tokens ?? field === 'prompt';
  const task = checkFinal(ModelTask, { kind: 'tokenize', text, controlTokens: data.parse_special ?? true, addSpecial }, () => field);
  return { model: data.model, task, ignored, field, render: ({ tokens }) => tokens && { tokens, count: tokens.length } };
}

function detokenizeRequest(body: unknown): TokenizerRequest {
  const { data, ignored } = parseDetokenize(body);
  const task = checkFinal(ModelTask, { kind: 'detokenize', tokens: data.tokens });
  const render = ({ text }: TaskValues): object | undefined => (text === undefined ? undefined : { content: text, prompt: text });
  return { model: data.model, task, ignored, field: 'tokens', render };
}

async function start(context: InferenceContext, call: Call, parse: (body: unknown) => TokenizerRequest): Promise<Whole> {
  const { model, task, ignored, field, render } = await admitAndParse(context, call, parse);
  const formatError = (error: unknown): ReturnType<typeof openAiError> => openAiError(error, call.requestId, field);
  let body: object | undefined;
  return startTask(context, call, {
    model,
    tier: 'default',
    task,
    ignored,
    values: (values) => void (body = render(values)),
    render: () =>
      body === undefined ? formatError(new GridError('MODEL_FAILED', 'the device returned no result')) : { status: 200, body },
    formatError,
  });
}

export function tokenizeWhole(context: InferenceContext, call: Call): Promise<Whole> {
  return start(context, call, tokenizeRequest);
}

export function detokenizeWhole(context: InferenceContext, call: Call): Promise<Whole> {
  return start(context, call, detokenizeRequest);
}
