import { z } from 'zod';

import type { ImageInput } from '#contract/inference/chat-image.ts';
import { MAX_TOKENIZED, ModelTask } from '#contract/inference/model-task.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import type { EndpointCall, InferenceContext } from '#gateway/inference/intake.ts';
import { admitConversation, promptWork, startTokenizer, type TokenizerWork } from '#gateway/inference/prompt-tokens.ts';
import { checkFinal } from '#gateway/inference/request/final-check.ts';
import { ModelName, optional, Text, Token } from '#gateway/inference/request/schema-parts.ts';

import { BadChatRequest, openAiError, refuse } from './errors.ts';
import { bodyParser } from './request-body.ts';
import { Body as ChatBody, parseChatRequest } from './schema.ts';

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
  // With `messages`, the body is read as a chat request.
  messages: optional(ChatBody.shape.messages),
});
export const DetokenizeBody = z.strictObject({ model: ModelName, tokens: z.array(Token).max(MAX_TOKENIZED) });

const IDS_ONLY = 'Only token ids are returned; /detokenize returns their text.';
const parseTokenize = bodyParser(TokenizeBody, { with_pieces: [IDS_ONLY], return_token_strs: [IDS_ONLY] });
const parseDetokenize = bodyParser(DetokenizeBody);

interface TokenizerRequest extends Omit<TokenizerWork, 'formatError'> {
  /** The request field that holds the input. */
  readonly field: string;
}

const renderTokens: TokenizerWork['render'] = ({ tokens }) => tokens && { tokens, count: tokens.length };

/** The task for the prompt that `POST /v1/chat/completions` would give the model for the same body. @throws BadChatRequest */
export function chatPromptWork(body: unknown, images?: ImageInput): ReturnType<typeof promptWork> {
  return promptWork(parseChatRequest(body, () => 0, images));
}

function tokenizeRequest(body: unknown, images?: ImageInput): TokenizerRequest {
  const { data, ignored } = parseTokenize(body);
  if (data.messages != null && (data.content ?? data.prompt) == null)
    return { ...chatPromptWork(body, images), field: 'messages', render: renderTokens };
  if (data.messages != null) refuse('messages', "cannot be combined with 'content' or 'prompt'");
  const text = data.content ?? data.prompt;
  if (text == null) throw new BadChatRequest('missing_required_parameter', 'content', "Missing required parameter: 'content' or 'prompt'.");
  const field = data.content == null ? 'prompt' : 'content';
  if ((data.prompt ?? text) !== text) refuse('prompt', "conflicts with 'content'");
  // By default, vLLM (`prompt`) adds special tokens, and llama-server (`content`) does not.
  const addSpecial = data.add_special ?? data.add_special_tokens ?? field === 'prompt';
  const task = checkFinal(ModelTask, { kind: 'tokenize', text, controlTokens: data.parse_special ?? true, addSpecial }, () => field);
  return { model: data.model, task, ignored, field, render: renderTokens };
}

function detokenizeRequest(body: unknown): TokenizerRequest {
  const { data, ignored } = parseDetokenize(body);
  const task = checkFinal(ModelTask, { kind: 'detokenize', tokens: data.tokens });
  const render: TokenizerWork['render'] = ({ text }) => (text === undefined ? undefined : { content: text, prompt: text });
  return { model: data.model, task, ignored, field: 'tokens', render };
}

async function start(context: InferenceContext, call: EndpointCall, parse: typeof tokenizeRequest): Promise<Whole> {
  const { field, ...work } = await admitConversation(context, call, parse);
  return startTokenizer(context, call, { ...work, formatError: (error) => openAiError(error, call.requestId, field) });
}

export function tokenizeWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  return start(context, call, tokenizeRequest);
}

export function detokenizeWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  return start(context, call, detokenizeRequest);
}
