import { continuesText } from '#agent/inference/chat/model-chat.ts';
import { withDocuments } from '#agent/inference/chat/template-fallbacks.ts';
import { thinkingParameters } from '#agent/inference/reasoning.ts';
import type { ChatImage } from '#contract/inference/chat-image.ts';
import { parseExactJson } from '#contract/inference/exact-json.ts';
import type { ChatMessage, GenerationRequest, ToolUse, GivenField } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';

import { ServedError } from '../http-engine/http-client.ts';
import { isCallForced } from './reply-check.ts';
import { FEATURES, hasTokenizer, isLikeVllm, KINDS, type ServerKind } from './server-kinds.ts';

/** Translates a request for an OpenAI-compatible server. Servers ignore fields that they do not know, so such requests are refused here. */

export interface RequestForm extends GenerationRequest {
  /** The server gets `grammar` in place of the tools and the schema, of which it would enforce less. */
  readonly sendsGrammar?: true;
  /** The server gets `temperature`, `top_p` and the effort only if someone has set them. */
  readonly omitsDefaults?: true;
  /** The server's model knows no effort, so it does not reason. */
  readonly lacksEffort?: true;
  /** The server takes the token limit of a chat only as `max_completion_tokens`. */
  readonly renamesLimit?: true;
  /** The agent may end the reply before the server's final counts, so each event should have them. */
  readonly countsEachEvent?: true;
}

function templateArgumentsOf({ templateArguments = '{}' }: GenerationRequest): Record<string, unknown> {
  return parseExactJson(templateArguments) as Record<string, unknown>;
}

/** The agent cannot tell whether a server's template renders documents, so they go into the system message. */
export function withDocumentsAsText(request: GenerationRequest): GenerationRequest {
  const { documents, ...others } = templateArgumentsOf(request);
  if (request.needsDocuments !== true || request.messages === undefined) return request;
  return { ...request, messages: [...withDocuments(request.messages, documents)], templateArguments: JSON.stringify(others) };
}

/** @throws ServedError UNSUPPORTED if this kind of server would ignore a part of the request */
export function refuseUnsupported(request: GenerationRequest, kind: ServerKind): void {
  const { sampling, prompt, grammar, jsonSchema, toolUse } = request;
  const features: (readonly [isRefused: boolean, name: string])[] = [
    ...KINDS[kind].refuses.map((name) => [FEATURES[name](request), name] as const),
    [request.template !== undefined, 'another chat template'],
    [sampling.logprobs !== undefined && request.givenFields === undefined, 'logprobs'],
    [request.deterministic === true, 'a deterministic run'],
    [request.resume !== undefined, 'a completion that began elsewhere'],
    [prompt !== undefined && jsonSchema !== undefined, 'a schema outside of a chat'],
    [grammar !== undefined && jsonSchema === undefined && toolUse === undefined, 'a grammar without a schema'],
  ];
  const [, name] = features.find(([isRefused]) => isRefused) ?? [];
  if (name === undefined) return;
  const fix = "remove it from the request or from the model's settings (`corpgrid models set`), or use a pulled model";
  throw new ServedError('UNSUPPORTED', `the server that runs this model does not support ${name}; ${fix}`);
}

/** Whether the client or an admin has set the field. For a model of the grid's own llama-server, all values count. */
function isGiven({ givenFields }: GenerationRequest, field: GivenField): boolean {
  return givenFields?.includes(field) ?? true;
}

/** The sampling fields under this kind's names. Neutral values are sent too, because they must replace the server's own defaults. */
export function samplingOf(request: RequestForm, kind: ServerKind): object {
  const { temperature, topP, topK, minP = 0, seed, stop, frequencyPenalty, presencePenalty, repetition, logitBias } = request.sampling;
  const { samplers } = KINDS[kind];
  const { penalty = 1, window } = repetition ?? {};
  // Many hosted APIs refuse these two fields, and have no other default. JSON leaves out what is undefined.
  const neutral = (field: GivenField): 0 | undefined => (samplers !== undefined || isGiven(request, field) ? 0 : undefined);
  const isSent = (field: GivenField): boolean => request.omitsDefaults !== true || isGiven(request, field);
  return {
    temperature: isSent('temperature') ? temperature : undefined,
    top_p: isSent('topP') ? topP : undefined,
    // llama.cpp may have been started with one seed for all requests, and takes the largest as a request for a random one.
    seed: samplers === 'llama.cpp' || isGiven(request, 'seed') ? Math.min(seed, 0xffff_fffe) : undefined,
    stop: stop.length === 0 ? undefined : stop,
    frequency_penalty: frequencyPenalty ?? neutral('frequencyPenalty'),
    presence_penalty: presencePenalty ?? neutral('presencePenalty'),
    logit_bias: logitBias && Object.fromEntries(logitBias.map(({ token, bias }) => [token, bias])),
    ...(samplers === 'vllm' && { top_k: topK ?? -1, min_p: minP, repetition_penalty: penalty }),
    ...(samplers === 'llama.cpp' && { top_k: topK ?? 0, min_p: minP, repeat_penalty: penalty, repeat_last_n: window }),
  };
}

/** The tools that the model may call. Not every server obeys `tool_choice`, so the others are not sent. */
export function callableTools({ tools, choice }: ToolUse): object[] {
  if (choice === 'none') return [];
  return tools
    .filter(({ name }) => typeof choice === 'string' || name === choice.name)
    .map(({ name, description, parameters, strict }) => ({
      type: 'function',
      function: { name, description, parameters: parseExactJson(parameters), strict },
    }));
}

function toolsOf(request: RequestForm, kind: ServerKind): object {
  const { toolUse } = request;
  const obeysChoice = isLikeVllm(kind);
  if (toolUse === undefined || request.sendsGrammar || (toolUse.choice === 'none' && !obeysChoice)) return {};
  const { choice, parallel } = toolUse;
  // llama-server treats the choice of a named tool as `auto`. It gets only that tool, and `required`.
  const named = (name: string): unknown => (kind === 'llama-server' ? 'required' : { type: 'function', function: { name } });
  return {
    tools: callableTools(obeysChoice ? { ...toolUse, choice: 'auto' } : toolUse),
    tool_choice: typeof choice === 'string' ? choice : named(choice.name),
    parallel_tool_calls: !parallel || kind !== 'other' || isGiven(request, 'parallelCalls') ? parallel : undefined,
  };
}

/** OpenAI's format has images in user messages only: those of consecutive tool results move into a user message after them. */
export function withImagesInUserMessages(messages: readonly ChatMessage[]): ChatMessage[] {
  const result: ChatMessage[] = [];
  let pending: ChatImage[] = [];
  for (const [index, message] of messages.entries()) {
    if (message.role !== 'tool') {
      result.push(message);
      continue;
    }
    const { images = [], ...text } = message;
    result.push(text);
    pending.push(...images.map((image) => ({ ...image, at: 0 })));
    if (pending.length === 0 || messages[index + 1]?.role === 'tool') continue;
    result.push({ role: 'user', content: '', images: pending });
    pending = [];
  }
  return result;
}

function contentOf({ content, images }: ChatMessage): string | object[] {
  if (images === undefined) return content;
  const textPart = (text: string): object[] => (text === '' ? [] : [{ type: 'text', text }]);
  const parts = images.flatMap(({ mediaType, data, at }, index) => [
    ...textPart(content.slice(images[index - 1]?.at ?? 0, at)),
    { type: 'image_url', image_url: { url: `data:${mediaType};base64,${data}` } },
  ]);
  return [...parts, ...textPart(content.slice(images.at(-1)?.at))];
}

function messagesOf(messages: readonly ChatMessage[], kind: ServerKind): object[] {
  return (kind === 'llama-server' ? messages : withImagesInUserMessages(messages)).map((message) => {
    const { role, content, toolCalls = [], toolCallId, thoughts } = message;
    const calls = toolCalls.map(({ id, name, arguments: json }) => ({ id, type: 'function', function: { name, arguments: json } }));
    return {
      role,
      content: content === '' && calls.length > 0 ? null : contentOf(message),
      tool_calls: calls.length === 0 ? undefined : calls,
      tool_call_id: toolCallId,
      ...Object.fromEntries(KINDS[kind].reasoningFields.map((field) => [field, thoughts])),
    };
  });
}

function templateFieldsOf(request: RequestForm, kind: ServerKind): object {
  const isOmitted = request.thinking === 'none' && (request.lacksEffort ?? (request.omitsDefaults && !isGiven(request, 'thinking')));
  const thinking = isOmitted ? 'auto' : (request.thinking ?? 'auto');
  // Unknown servers may refuse template variables, and get them only when there is no effort to send.
  const switches = thinking === 'on' || kind !== 'other' ? thinkingParameters(thinking) : {};
  const variables = { ...switches, ...templateArgumentsOf(request) };
  // Many releases of vLLM refuse the effort `none`.
  const hasEffort = thinking !== 'auto' && thinking !== 'on' && !(thinking === 'none' && kind === 'vllm');
  return {
    ...(hasEffort && { reasoning_effort: thinking }),
    ...(Object.keys(variables).length > 0 && { chat_template_kwargs: variables }),
  };
}

/** The fields from which the server makes the prompt of a chat. */
export function conversationOf(request: GenerationRequest, kind: ServerKind): object {
  const { messages = [] } = request;
  // Ollama continues a last message of the assistant without being asked.
  const prefill = hasTokenizer(kind) && continuesText(request) && { continue_final_message: true, add_generation_prompt: false };
  return { messages: messagesOf(messages, kind), ...prefill, ...templateFieldsOf(request, kind), ...toolsOf(request, kind) };
}

/** The schema that the server gets. It is for an answer, and a server would enforce it in place of a forced call. */
export function answerSchemaOf(request: RequestForm): unknown {
  return request.jsonSchema === undefined || request.sendsGrammar || isCallForced(request) ? undefined : parseExactJson(request.jsonSchema);
}

export interface UpstreamCall {
  readonly path: string;
  readonly body: Readonly<Record<string, unknown>>;
}

/** The path below `/v1`, and the body, of a streamed completion. */
export function upstreamCall(model: string | undefined, request: RequestForm, kind: ServerKind = 'other'): UpstreamCall {
  const { prompt, suffix, sampling } = request;
  // llama-server reports no log-probabilities without an alternative.
  const logprobs = sampling.logprobs === 0 && kind === 'llama-server' ? 1 : sampling.logprobs;
  const progress = kind === 'llama-server' && { return_progress: true };
  const counts = {
    stream_options: { include_usage: true, ...(isLikeVllm(kind) && request.countsEachEvent && { continuous_usage_stats: true }) },
    ...(kind === 'llama-server' && request.countsEachEvent && { timings_per_token: true }),
  };
  const common = { model, stream: true, ...counts, ...progress, ...samplingOf(request, kind) };
  if (prompt !== undefined) return { path: '/completions', body: { ...common, max_tokens: sampling.maxTokens, prompt, suffix, logprobs } };
  const schema = answerSchemaOf(request);
  const limitField = request.renamesLimit ? 'max_completion_tokens' : 'max_tokens';
  return {
    path: '/chat/completions',
    body: {
      ...common,
      // vLLM refuses a limit beyond the context. A chat without a limit may fill the context; a text completion would get 16 tokens.
      ...(sampling.maxTokens !== NO_TOKEN_LIMIT && { [limitField]: sampling.maxTokens }),
      ...conversationOf(request, kind),
      // llama-server refuses `logprobs` in a stream with tools, but not its own name for them.
      ...(logprobs !== undefined &&
        (kind === 'llama-server' && request.toolUse ? { n_probs: logprobs } : { logprobs: true, top_logprobs: logprobs })),
      ...(request.sendsGrammar && { grammar: request.grammar }),
      ...(schema !== undefined && { response_format: { type: 'json_schema', json_schema: { name: 'answer', strict: true, schema } } }),
    },
  };
}
