import { z } from 'zod';

import type { ImageInput } from '#contract/inference/chat-image.ts';
import { decodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import { NEXT_TURN } from '#gateway/inference/request/chat-request.ts';
import { MAX_BYTES, tooLarge } from '#gateway/inference/request/final-check.ts';
import {
  JsonSchema,
  ModelName,
  optional,
  orIgnored,
  ReasoningBudget,
  SamplingFields,
  Text,
  textWithin,
  TokenLimit,
} from '#gateway/inference/request/schema-parts.ts';
import { OF_OTHER_APIS } from '#gateway/inference/request/refused-fields.ts';

import { Verbosity } from '../answer-format.ts';
import { BadChatRequest, refuse } from '../errors.ts';
import { bodyParser } from '../request-body.ts';
import { RunFields, StreamFields } from '../schema-run.ts';
import { BudgetFields, Effort, ThinkingFields } from '#gateway/inference/request/thinking-fields.ts';
import { CALL_FIELDS, type ChatRequest, parseChatRequest } from '../schema.ts';
import { Content, type ConversationItem, Item } from './conversation-items.ts';
import { type KeptExchange, NOTHING_KEPT, type Referable } from './kept-responses.ts';
import { type OtherItem, readOtherItem } from './other-items.ts';
import type { ResponseForm } from './response-objects.ts';
import { Choice, chatChoiceOf, chatToolsOf, type PlacedTool, Tool, withUsableTools } from './response-tools.ts';
import { qualified } from './tool-namespaces.ts';

/**
 * `POST /v1/responses`. The request is translated into a chat request, so that both endpoints behave the same. It may refer to stored
 * responses (kept-responses.ts); `conversation` and `background` are refused by name.
 */

const ItemReference = z.strictObject({ type: z.literal('item_reference'), id: textWithin(1, 200) });
const KnownItem = z.discriminatedUnion('type', [...Item.options, ItemReference]);
/**
 * Any other item is Codex's own, or was left by another provider (other-items.ts). `compaction_trigger` is refused, because it asks for
 * another kind of response.
 */
const InputItem = orIgnored(KnownItem, [
  ...KnownItem.options.flatMap(({ shape }) => [...shape.type._zod.values].map(String)),
  'compaction_trigger',
]);
const ENCRYPTED_REASONING = 'reasoning.encrypted_content';
const Format = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('text') }),
  z.strictObject({ type: z.literal('json_object') }),
  z.strictObject({
    type: z.literal('json_schema'),
    name: optional(textWithin(0, 200)),
    description: optional(Text),
    schema: JsonSchema,
    strict: optional(z.boolean()),
  }),
]);

export const Body = z.strictObject({
  model: ModelName,
  input: z.union([Text.min(1), z.array(InputItem).min(1).max(10_000)]),
  previous_response_id: optional(textWithin(1, 200)),
  instructions: optional(Text),
  stream: optional(z.boolean()),
  max_output_tokens: optional(TokenLimit),
  ...SamplingFields,
  ...BudgetFields,
  chat_template_kwargs: ThinkingFields.chat_template_kwargs,
  tools: optional(z.array(Tool)),
  tool_choice: optional(Choice),
  parallel_tool_calls: optional(z.boolean()),
  text: optional(z.strictObject({ format: optional(Format), verbosity: Verbosity })),
  include: optional(z.array(textWithin(0, 100)).max(20)),
  background: optional(z.literal(false)),
  top_logprobs: optional(z.literal(0)),
  stream_options: StreamFields.stream_options,
  reasoning: optional(
    z.strictObject({
      effort: optional(Effort),
      max_tokens: ReasoningBudget,
      summary: optional(z.enum(['auto', 'concise', 'detailed', 'none'])),
    }),
  ),
  truncation: optional(z.enum(['disabled', 'auto'])),
  store: optional(z.boolean()),
  // The response repeats this field and the next.
  user: optional(textWithin(0, 512)),
  metadata: optional(JsonSchema),
  ...RunFields,
});
type Body = z.infer<typeof Body>;
const parseBody = bodyParser(Body, {
  ...OF_OTHER_APIS,
  prompt: ["This grid does not store prompts: send the text as 'instructions'."],
  previous_input_messages: ["Use 'input'."],
  max_tokens: ["Use 'max_output_tokens'."],
  'text.format.schema': ["Set 'text.format.type' to 'json_schema'."],
  'tools[].input_schema': ["Use 'parameters'."],
  'reasoning.mode': ["Use 'reasoning.effort'.", ['standard']],
  'reasoning.generate_summary': ["Use 'reasoning.summary'."],
});

export interface ResponsesRequest extends ResponseForm {
  readonly chat: ChatRequest;
  /** All items, including those of the stored responses that the request refers to. */
  readonly conversation: readonly ConversationItem[];
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
  /** What this request adds to the conversation; null if its response is not stored. */
  readonly added: KeptExchange | null;
}

function chatContentOf(content: z.infer<typeof Content>): string | object[] {
  if (typeof content === 'string') return content;
  const parts = content.map((part) => {
    // An image that has only a `file_id` is treated like any other without a data URL.
    if (part.type === 'input_image') return { type: 'image_url', image_url: part.image_url ?? '' };
    if (part.type === 'refusal') return { type: 'text', text: part.refusal };
    if (part.type === 'input_file') return { type: 'file' };
    return part.type === 'input_audio' ? { type: part.type } : { type: 'text', text: part.text };
  });
  return parts.every(({ type }) => type === 'text') ? parts.map(({ text }) => text).join('\n') : parts;
}

interface AssembledMessage {
  readonly role: string;
  readonly content: string | object[] | null;
  readonly name?: string;
  tool_calls?: object[];
  readonly tool_call_id?: string;
  readonly reasoning_content?: string | undefined;
}

function reasoningOf({ content, encrypted_content: encoded, summary }: Extract<ConversationItem, { type: 'reasoning' }>): string {
  const decoded = content == null && encoded != null ? decodeReasoning(encoded) : null;
  return decoded ?? (content ?? summary ?? []).map(({ text }) => text).join('\n');
}

function callOf(item: Extract<ConversationItem, { type: 'function_call' | 'custom_tool_call' }>): object {
  const name = qualified(item.name, item.namespace);
  if (item.type === 'custom_tool_call') return { id: item.call_id, type: 'custom', custom: { name, input: item.input } };
  return { id: item.call_id, type: 'function', function: { name, arguments: item.arguments } };
}

/** Only the provider that encrypted a summary can read it. */
function summaryOf({ encrypted_content: encoded }: Extract<ConversationItem, { type: 'compaction' }>): string {
  const summary = decodeReasoning(encoded);
  if (summary === null) return '[An earlier part of this conversation is left out here.]';
  return `[A summary of the conversation so far:]\n${summary}`;
}

/** Consecutive calls form one assistant message, together with the reasoning that precedes its message or calls. */
function messagesOf(items: readonly ConversationItem[], instructions: string | null | undefined): object[] {
  const messages: AssembledMessage[] = [];
  let thoughts: string | undefined;
  if (instructions != null) messages.push({ role: 'system', content: instructions });
  for (const item of items) {
    if (item.type === 'reasoning') {
      thoughts = reasoningOf(item);
      continue;
    }
    const reasoningFields = { reasoning_content: thoughts };
    thoughts = undefined;
    if (item.type === 'function_call' || item.type === 'custom_tool_call') {
      const call = callOf(item);
      const last = messages.at(-1);
      if (last?.role === 'assistant' && reasoningFields.reasoning_content === undefined) (last.tool_calls ??= []).push(call);
      else messages.push({ role: 'assistant', content: null, tool_calls: [call], ...reasoningFields });
    } else if (item.type === 'function_call_output' || item.type === 'custom_tool_call_output') {
      messages.push({ role: 'tool', content: chatContentOf(item.output), tool_call_id: item.call_id });
    } else if (item.type === 'compaction') messages.push({ role: 'user', content: summaryOf(item) });
    else {
      const { role, name, content } = item;
      messages.push({ role, content: chatContentOf(content), ...(name ? { name } : {}), ...(role === 'assistant' ? reasoningFields : {}) });
    }
  }
  // An agent that is handed another's output replies to it.
  const last = items.at(-1);
  if (last !== undefined && 'role' in last && last.role === 'assistant' && last.status === 'completed') messages.push(NEXT_TURN);
  return messages;
}

function chatBodyOf(body: Body, items: readonly ConversationItem[], tools: readonly PlacedTool[], others: readonly OtherItem[]): object {
  const { tool_choice: choice, text, max_output_tokens: limit } = body;
  const format = text?.format;
  const { type, ...schema } = format ?? { type: 'text' };
  return {
    model: body.model,
    messages: messagesOf(items, body.instructions),
    stream: body.stream,
    max_completion_tokens: limit,
    stream_options: body.stream_options,
    ...Object.fromEntries(
      Object.entries(body).filter(([name]) => Object.hasOwn(SamplingFields, name) || Object.hasOwn(BudgetFields, name)),
    ),
    tools: tools.map(({ tool }) => tool),
    tool_choice: chatChoiceOf(choice),
    parallel_tool_calls: body.parallel_tool_calls,
    reasoning_effort: others.findLast(({ effort }) => effort !== undefined)?.effort ?? body.reasoning?.effort,
    reasoning: { max_tokens: body.reasoning?.max_tokens },
    chat_template_kwargs: body.chat_template_kwargs,
    response_format: type === 'json_schema' ? { type, json_schema: schema } : { type },
    verbosity: text?.verbosity,
    deterministic: body.deterministic,
    quorum: body.quorum,
    service_tier: body.service_tier,
  };
}

/** Maps the field names of a chat request to those of this API, for errors. */
const NAMES: readonly (readonly [RegExp, string])[] = [
  [/^messages/, 'input'],
  [/^response_format\.json_schema\.schema/, 'text.format.schema'],
  [/^response_format/, 'text.format'],
  [/^max_completion_tokens/, 'max_output_tokens'],
  [/^reasoning_effort/, 'reasoning.effort'],
  [/^(tools\[\d+\])\.(?:function|custom)\./, '$1.'],
];

/** Maps the ignored fields of a chat request to those of this API. */
const IGNORED_NAMES = new Map([
  ['messages[].content[].type=image_url', 'input[].content[].type=input_image'],
  ['messages[].content[].type=file', 'input[].content[].type=input_file'],
  ['messages[].content[].type=input_audio', 'input[].content[].type=input_audio'],
  ['messages[].name', 'input[].name'],
  [CALL_FIELDS.name, 'input[].name'],
  [CALL_FIELDS.callId, 'input[].call_id'],
  [CALL_FIELDS.resultId, 'input[].call_id'],
  ['tools[].function.parameters', 'tools[].parameters'],
]);

/** The known fields that have no effect in this request. */
function ignoredIn({ input, include, truncation }: Body): string[] {
  const items = typeof input === 'string' ? [] : input;
  const isForeign = (item: z.infer<typeof InputItem>): boolean =>
    'encrypted_content' in item && Boolean(item.encrypted_content) && decodeReasoning(item.encrypted_content ?? '') === null;
  return [
    ...items.flatMap((item) =>
      'ignoredType' in item && !readOtherItem(item.sent).isUnderstood ? [`input[].type=${item.ignoredType}`] : [],
    ),
    // What another provider encrypted is ignored, because only that provider can decrypt it.
    ...(items.some(isForeign) ? ['input[].encrypted_content'] : []),
    ...(include ?? []).filter((name) => name !== ENCRYPTED_REASONING).map((name) => `include[]=${name}`),
    // The grid never truncates: an input that exceeds the context is refused.
    ...(truncation === 'auto' ? ['truncation'] : []),
  ];
}

/** The request's input items, with references resolved. */
function itemsOf({ input }: Body, kept: Referable): readonly ConversationItem[] {
  if (typeof input === 'string') return [{ role: 'user', content: input }];
  let referred = 0;
  return input.flatMap((item, at): ConversationItem | readonly ConversationItem[] => {
    if ('ignoredType' in item && /^input_(text|image|file|audio)$/.test(item.ignoredType))
      refuse(`input[${at}]`, 'is a content part; put it into a message, as in {"role": "user", "content": [...]}');
    if ('ignoredType' in item) return readOtherItem(item.sent).items ?? [];
    if (item.type !== 'item_reference') return item;
    const known = kept.item(item.id, `input[${at}].id`);
    // A short reference may expand to a megabyte, and may be repeated thousands of times.
    referred += JSON.stringify(known).length;
    if (referred > MAX_BYTES) throw tooLarge();
    return known;
  });
}

/** @throws BadChatRequest that names the first field that is invalid or not supported */
export function parseResponsesRequest(
  body: unknown,
  randomSeed: () => number,
  kept: Referable = NOTHING_KEPT,
  images?: ImageInput,
): ResponsesRequest {
  const { data, ignored } = parseBody(body);
  if (data.include?.includes('message.output_text.logprobs')) refuse('include', 'only /v1/chat/completions returns log-probabilities');
  const others = typeof data.input === 'string' ? [] : data.input.flatMap((item) => ('sent' in item ? readOtherItem(item.sent) : []));
  const { own, added } = chatToolsOf(
    data.tools ?? [],
    others.flatMap((other) => other.tools ?? []),
  );
  const before = data.previous_response_id == null ? null : kept.upTo(data.previous_response_id);
  const items = itemsOf(data, kept);
  const isKept = kept.isKept && data.store !== false;
  try {
    const conversation = [...(before?.items ?? []), ...items];
    const { chat, tools } = withUsableTools(own, added, (offered) =>
      parseChatRequest(chatBodyOf(data, conversation, offered, others), randomSeed, images),
    );
    if (tools.length < own.length + added.length) ignored.push('input[].tools');
    return {
      chat,
      conversation,
      ignored: [...ignored, ...ignoredIn(data), ...chat.ignored.map((name) => IGNORED_NAMES.get(name) ?? name)],
      added: isKept ? { previous: before?.previous ?? null, items } : null,
      echo: echoOf(data, isKept),
      namespaces: Object.fromEntries(tools.flatMap(({ inNamespace }) => (inNamespace === undefined ? [] : [inNamespace]))),
      encodesThoughts: data.include?.includes(ENCRYPTED_REASONING) ?? false,
      summarises: (data.reasoning?.summary ?? 'none') !== 'none',
    };
  } catch (error) {
    if (!(error instanceof BadChatRequest)) throw error;
    const param = NAMES.reduce((at, [found, name]) => at.replace(found, name), error.path ?? '').replace(
      /^tools\[(\d+)\]/,
      (place, at: string) => own[Number(at)]?.place ?? place,
    );
    throw new BadChatRequest(error.openAiCode, param, error.message.replaceAll(`'${error.path}'`, `'${param}'`));
  }
}

function echoOf(body: Body, isKept: boolean): Record<string, unknown> {
  return {
    instructions: body.instructions ?? null,
    max_output_tokens: body.max_output_tokens ?? null,
    metadata: body.metadata ?? {},
    parallel_tool_calls: body.parallel_tool_calls ?? true,
    previous_response_id: body.previous_response_id ?? null,
    reasoning: { effort: body.reasoning?.effort ?? null, summary: body.reasoning?.summary ?? null },
    // Regardless of the request, the response must not claim to be stored when it is not.
    store: isKept,
    temperature: body.temperature ?? 1,
    text: { format: body.text?.format ?? { type: 'text' } },
    tool_choice: body.tool_choice ?? 'auto',
    tools: (body.tools ?? []).map((tool) => (tool.type === 'function' ? { ...tool, strict: tool.strict ?? false } : tool)),
    top_p: body.top_p ?? 1,
    truncation: 'disabled',
    user: body.user ?? null,
  };
}
