import { z } from 'zod';

import type { ImageInput } from '#contract/inference/chat-image.ts';
import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import type { Completion } from '#gateway/inference/dialect.ts';
import { type DraftMessage, type Part, type Reading, withAttachments } from '#gateway/inference/request/attachments.ts';
import { BadChatRequest } from '#gateway/inference/request/bad-request.ts';
import { type CallFields, withPairedCalls } from '#gateway/inference/request/call-history.ts';
import { checkedChatRequest, mayCallTools, outputFieldsOf, reasoningFieldsOf } from '#gateway/inference/request/chat-request.ts';

import { ResponseFormat, schemaOf, Verbosity, withSchema, withVerbosity } from './answer-format.ts';
import { refuse } from './errors.ts';
import { bodyParser } from './request-body.ts';
import { RunFields, runOf, StreamFields, streamOf } from './schema-run.ts';
import { budgetOf, ReasoningFields, reasoningOf, templateArgumentsOf, ThinkingFields, thinkingOf } from './schema-thinking.ts';
import { Call, callOf, Choice, Tool, toolsOf } from './schema-tools.ts';
import { BadImage } from '#gateway/inference/images.ts';
import {
  CallId,
  ModelName,
  optional,
  SamplingFields,
  samplingOf,
  Text,
  textWithin,
  TokenLimit,
} from '#gateway/inference/request/schema-parts.ts';
import { tierOf } from './service-tier.ts';

/** `POST /v1/chat/completions`. Fields that these schemas lack are ignored and reported (request-body.ts). */

const TextPart = z.strictObject({ type: z.literal('text'), text: Text });
const Content = z.union([Text, z.array(TextPart).max(1000)]).nullable();
const ImagePart = z.strictObject({ type: z.literal('image_url'), image_url: z.union([z.string(), z.strictObject({ url: z.string() })]) });
/** The attachments of OpenAI and vLLM that no engine of the grid reads. */
const UNSUPPORTED_ATTACHMENTS = { file: 'A file', input_audio: 'A recording', audio_url: 'A recording', video_url: 'A video' } as const;
const UnsupportedPart = z.looseObject({ type: z.enum(['file', 'input_audio', 'audio_url', 'video_url']) });
const MixedContent = z.union([Text, z.array(z.discriminatedUnion('type', [TextPart, ImagePart, UnsupportedPart])).max(1000)]).nullable();

const AssistantFields = { tool_calls: optional(z.array(Call)), ...ReasoningFields };
const AssistantPart = z.discriminatedUnion('type', [
  // OpenAI's Agents SDK sends a whole assistant message back as one part.
  z.strictObject({ type: z.literal('text'), text: Text, ...AssistantFields }),
  // Left by other providers in a conversation that continues here.
  z.looseObject({
    type: z.enum(['refusal', 'reasoning', 'thinking', 'redacted_thinking', 'image_url', ...UnsupportedPart.shape.type.options]),
  }),
]);

const Message = z.discriminatedUnion('role', [
  z.strictObject({ role: z.enum(['system', 'developer']), content: Content }),
  z.strictObject({ role: z.literal('user'), content: MixedContent, name: optional(textWithin(0, 1_000)) }),
  z.strictObject({
    role: z.literal('assistant'),
    content: optional(z.union([Text, z.array(AssistantPart).max(1000)])),
    ...AssistantFields,
  }),
  z.strictObject({ role: z.literal('tool'), content: MixedContent.optional(), tool_call_id: CallId }),
]);

export const Body = z.strictObject({
  model: ModelName,
  messages: z.array(Message).min(1).max(10_000),
  ...StreamFields,
  max_tokens: optional(TokenLimit),
  max_completion_tokens: optional(TokenLimit),
  ...SamplingFields,
  n: optional(z.int().min(1).max(128)),
  logprobs: optional(z.boolean()),
  top_logprobs: optional(z.int().min(0).max(20)),
  tools: optional(z.array(Tool)),
  tool_choice: optional(Choice),
  parallel_tool_calls: optional(z.boolean()),
  response_format: optional(ResponseFormat),
  verbosity: Verbosity,
  modalities: optional(z.array(z.literal('text')).max(1)),
  ...ThinkingFields,
  ...RunFields,
});
type Body = z.infer<typeof Body>;
const parseBody = bodyParser(Body, { add_special_tokens: ['The chat template adds them.'] });

/** What chat and text completion requests have in common, in the grid's own terms. */
export interface ReplySettings extends Pick<Completion, 'model' | 'n' | 'quorum' | 'tier' | 'stream'> {
  readonly includeUsage: boolean;
  readonly logprobs: boolean;
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
}

export interface ChatRequest extends ReplySettings, Pick<Completion, 'schemaNotes'> {
  /** Whether the completion may contain tool calls. */
  readonly calls: boolean;
  /** The names of the custom tools; absent if there are none. */
  readonly customTools?: string[];
  readonly request: GenerationRequest;
}

function textOf(content: z.infer<typeof Content> | null | undefined): string {
  if (content == null) return '';
  return typeof content === 'string' ? content : content.map((part) => part.text).join('\n');
}

/** @param at the message's index */
function partsOf(content: z.infer<typeof MixedContent> | undefined, at: number): Part[] {
  if (!Array.isArray(content)) return [content ?? ''];
  return content.map((part, index): Part => {
    if (part.type === 'text') return part.text;
    const field = `messages[].content[].type=${part.type}`;
    const path = `messages[${at}].content[${index}]`;
    if (part.type !== 'image_url') return { what: UNSUPPORTED_ATTACHMENTS[part.type], field, path };
    const url = typeof part.image_url === 'string' ? part.image_url : part.image_url.url;
    return { what: 'An image', field, path, read: (images) => images.fromUrl(url, `${path}.image_url`) };
  });
}

export const CALL_FIELDS: CallFields = {
  name: 'messages[].tool_calls[].function.name',
  callId: 'messages[].tool_calls[].id',
  resultId: 'messages[].tool_call_id',
};

/** @throws BadChatRequest */
function messagesOf({ messages }: Body, reading: Reading): ChatMessage[] {
  // Chat templates have no field for a speaker. Frameworks also name the only user, which tells the model nothing.
  const speakers = new Set(messages.flatMap((message) => (message.role === 'user' && message.name) || []));
  if (speakers.size === 1) reading.ignored.push('messages[].name');
  const headingOf = (name: string | null | undefined): string[] => (name && speakers.size > 1 ? [`${name}:`] : []);
  const drafts = messages.map((message, at): DraftMessage => {
    if (message.role === 'assistant') return assistantMessageOf(message, reading.ignored);
    if (message.role === 'user') return { role: 'user', parts: [...headingOf(message.name), ...partsOf(message.content, at)] };
    if (message.role === 'tool') return { role: 'tool', parts: partsOf(message.content, at), toolCallId: message.tool_call_id };
    return { role: 'system', parts: [textOf(message.content)] };
  });
  try {
    return withAttachments(withPairedCalls(drafts, CALL_FIELDS, reading.ignored), reading);
  } catch (error) {
    throw error instanceof BadImage ? new BadChatRequest('invalid_image', error.path ?? '', error.message) : error;
  }
}

function assistantMessageOf(message: Extract<z.infer<typeof Message>, { role: 'assistant' }>, ignored: string[]): DraftMessage {
  const given = Array.isArray(message.content) ? message.content : [];
  for (const { type } of given) if (type !== 'text') ignored.push(`messages[].content[].type=${type}`);
  const parts = given.filter((part) => part.type === 'text');
  const content = textOf(typeof message.content === 'string' ? message.content : parts);
  const messageAndParts = [message, ...parts];
  const calls = messageAndParts.find(({ tool_calls: made }) => made != null && made.length > 0)?.tool_calls ?? [];
  const draft: DraftMessage = {
    role: 'assistant',
    parts: [content],
    ...messageAndParts.map(reasoningOf).find(({ thoughts }) => thoughts !== undefined),
  };
  return calls.length === 0 ? draft : { ...draft, toolCalls: calls.map(callOf) };
}

/**
 * Merges consecutive system messages, because many chat templates accept only one. Clients send several for a prompt with several parts,
 * and so does `instructions` followed by a developer message.
 */
function withOneSystem(messages: readonly ChatMessage[]): ChatMessage[] {
  const joined: ChatMessage[] = [];
  for (const message of messages) {
    const before = joined.at(-1);
    if (message.role !== 'system' || before?.role !== 'system') {
      joined.push(message);
      continue;
    }
    const between = before.content === '' || message.content === '' ? '' : '\n\n';
    // Concatenation, because `join` would copy the whole text again for each message.
    joined[joined.length - 1] = { ...before, content: before.content + between + message.content };
  }
  return joined;
}

/** The fields that another field overrides or leaves without effect. */
function overriddenIn(body: Body): string[] {
  const { max_tokens: older, max_completion_tokens: newer } = body;
  return [
    ...(older != null && newer != null && older !== newer ? ['max_tokens'] : []),
    ...(body.top_logprobs != null && body.logprobs !== true ? ['top_logprobs'] : []),
  ];
}

/** Characters in all messages together, far below what a link carries. */
const MAX_PLAIN_CHARACTERS = 100_000;

/**
 * Whether every field reaches the agent unchanged: nothing was translated or compiled, and only a few short texts were joined. The final
 * validation then cannot fail, because the contract's bounds are at least as wide as those of `Body`.
 */
function isPlain({ messages, tools, response_format: format, logit_bias: bias }: Body): boolean {
  if (tools != null || format != null || bias != null) return false;
  let characters = 0;
  for (const message of messages) {
    if (typeof message.content !== 'string' || 'name' in message || (message.role === 'assistant' && message.tool_calls != null))
      return false;
    characters += message.content.length + (message.role === 'assistant' ? (reasoningOf(message).thoughts?.length ?? 0) : 0);
  }
  return characters <= MAX_PLAIN_CHARACTERS;
}

/**
 * @param body the parsed JSON of the request
 * @param randomSeed gives the seed, 0 to 2^32 - 1, of a request that has none
 * @param images whether the model can read images
 * @throws BadChatRequest that names the first field that is invalid or not supported
 */
export function parseChatRequest(body: unknown, randomSeed: () => number, images: ImageInput = 'accepted'): ChatRequest {
  const { data, ignored } = parseBody(body);
  ignored.push(...overriddenIn(data));
  const streaming = streamOf(data, ignored);
  const thinking = thinkingOf(data, refuse);
  const { tools, choice } = toolsOf(data, ignored);
  const customTools = tools.filter(({ isCustom }) => isCustom).map(({ name }) => name);
  const isStrict = data.response_format?.type === 'json_schema' && data.response_format.json_schema?.strict === true;
  const format = { param: 'response_format.json_schema.schema', schema: schemaOf(data.response_format), isStrict };
  const output = { tools, choice, parallel: data.parallel_tool_calls ?? true, format };
  const { schemaNotes, ...request } = {
    messages: withSchema(withVerbosity(withOneSystem(messagesOf(data, { images, ignored })), data.verbosity), data.response_format),
    sampling: samplingOf(data, {
      maxTokens: data.max_completion_tokens ?? data.max_tokens ?? NO_TOKEN_LIMIT,
      logprobs: data.logprobs === true ? (data.top_logprobs ?? 0) : undefined,
      randomSeed,
      ignored,
    }),
    ...reasoningFieldsOf(thinking, budgetOf(data)),
    ...templateArgumentsOf(data, refuse),
    ...(data.documents?.length ? { needsDocuments: true as const } : {}),
    ...runOf(data),
    ...outputFieldsOf(output, ignored),
  };
  return {
    model: data.model,
    ...streaming,
    n: data.n ?? 1,
    logprobs: data.logprobs ?? false,
    quorum: data.quorum ?? 1,
    tier: tierOf(data.service_tier),
    calls: mayCallTools(request),
    ...(customTools.length > 0 && { customTools }),
    ignored,
    schemaNotes,
    request: isPlain(data) ? request : checkedChatRequest(request, output),
  };
}
