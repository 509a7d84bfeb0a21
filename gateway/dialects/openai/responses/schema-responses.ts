import { z } from 'zod';

import { BadChatRequest } from '../errors.ts';
import { givenFields } from '../given-fields.ts';
import { MOST_BYTES, tooLarge } from '../last-look.ts';
import { badChatRequest } from '../schema-errors.ts';
import {
  Description,
  Harmless,
  ModelName,
  optional,
  RunFields,
  SamplingFields,
  StreamFields,
  Text,
  textWithin,
  TokenLimit,
  Verbosity,
} from '../schema-parts.ts';
import { Effort } from '../schema-thinking.ts';
import { type ChatRequest, parseChatRequest } from '../schema.ts';
import { Content, type ConversationItem, Item, Namespace } from './conversation-items.ts';
import { decodeThoughts } from './encoded-thoughts.ts';
import { type KeptTurn, NOTHING_KEPT, type Referable } from './kept-responses.ts';
import type { ResponseForm } from './response-objects.ts';
import { qualified } from './tool-namespaces.ts';

/**
 * `POST /v1/responses`. The request is translated into a chat request, so that both endpoints behave the same. It may refer to stored
 * responses (kept-responses.ts); `conversation` and `background` are refused by name.
 */

const ItemReference = z.strictObject({ type: z.literal('item_reference'), id: textWithin(1, 200) });
const FunctionTool = z.strictObject({
  type: z.literal('function'),
  name: textWithin(1, 64),
  description: optional(Description),
  parameters: optional(z.record(z.string(), z.unknown())),
  strict: optional(z.boolean()),
});
const Tool = z.discriminatedUnion('type', [
  FunctionTool,
  z
    .strictObject({
      type: z.literal('namespace'),
      name: Namespace,
      description: optional(Description),
      tools: z.array(FunctionTool).min(1).max(128),
    })
    .refine(({ name, tools }) => tools.every((tool) => qualified(tool.name, name).length <= 64), {
      path: ['name'],
      message: "has more than 64 characters with '__' and the name of one of its tools",
    }),
]);
const Format = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('text') }),
  z.strictObject({ type: z.literal('json_object') }),
  z.strictObject({
    type: z.literal('json_schema'),
    name: textWithin(1, 64),
    description: optional(Description),
    schema: z.record(z.string(), z.unknown()),
    strict: optional(z.boolean()),
  }),
]);

export const Body = z.strictObject({
  model: ModelName,
  input: z.union([
    Text.min(1),
    z
      .array(z.discriminatedUnion('type', [...Item.options, ItemReference]))
      .min(1)
      .max(10_000),
  ]),
  previous_response_id: optional(textWithin(1, 200)),
  instructions: optional(Text),
  stream: optional(z.boolean()),
  max_output_tokens: optional(TokenLimit),
  temperature: SamplingFields.temperature,
  top_p: SamplingFields.top_p,
  tools: optional(z.array(Tool).max(128)),
  tool_choice: optional(
    z.union([z.enum(['auto', 'none', 'required']), z.strictObject({ type: z.literal('function'), name: textWithin(1, 64) })]),
  ),
  parallel_tool_calls: optional(z.boolean()),
  text: optional(z.strictObject({ format: optional(Format), verbosity: Verbosity })),
  // Only these have anything to include: the others are for tools and contents that are not served.
  include: optional(z.array(z.literal('reasoning.encrypted_content')).max(20)),
  background: optional(z.literal(false)),
  top_logprobs: optional(z.literal(0)),
  // Of tools that a server has itself.
  max_tool_calls: optional(z.int().min(0)),
  stream_options: StreamFields.stream_options,
  // The grid cannot produce a concise summary.
  reasoning: optional(z.strictObject({ effort: optional(Effort), summary: optional(z.enum(['auto', 'detailed'])) })),
  truncation: optional(z.literal('disabled')),
  store: optional(z.boolean()),
  // Codex's, about itself.
  client_metadata: optional(z.record(textWithin(0, 200), Text)),
  ...RunFields,
  ...Harmless,
});
type Body = z.infer<typeof Body>;
const parseBody = givenFields(Body);

export interface ResponsesRequest extends ResponseForm {
  readonly chat: ChatRequest;
  /** What this request adds to the conversation, when its answer is to be kept with it. */
  readonly added: KeptTurn | null;
}

function textOf(content: z.infer<typeof Content>): string {
  return typeof content === 'string' ? content : content.map(({ text }) => text).join('\n');
}

interface Turn {
  readonly role: string;
  readonly content: string | null;
  tool_calls?: object[];
  readonly tool_call_id?: string;
  readonly reasoning_content?: string | undefined;
}

function thoughtsOf({ content, encrypted_content: encoded, summary }: Extract<z.infer<typeof Item>, { type: 'reasoning' }>): string {
  if (content == null && encoded != null && encoded !== '') return decodeThoughts(encoded) ?? '';
  return (content ?? summary).map(({ text }) => text).join('\n');
}

interface PlacedFunction {
  /** As errors name it. */
  readonly place: string;
  readonly namespace?: string;
  readonly tool: z.infer<typeof FunctionTool>;
}

/** All functions, as the model is told of them: it sees what a namespace is about once, with the first of its functions. */
function functionsOf({ tools }: Body): PlacedFunction[] {
  return (tools ?? []).flatMap((tool, at): PlacedFunction[] => {
    const place = `tools[${at}]`;
    if (tool.type === 'function') return [{ place, tool }];
    const { name: namespace, description: about } = tool;
    return tool.tools.map((each, index) => {
      const description = [index === 0 ? about : null, each.description].filter((text) => text != null && text !== '').join('\n\n');
      return { place: `${place}.tools[${index}]`, namespace, tool: { ...each, name: qualified(each.name, namespace), description } };
    });
  });
}

/** Consecutive calls form one assistant turn, together with the reasoning that precedes its message or calls. */
function messagesOf(items: readonly ConversationItem[], instructions: string | null | undefined): object[] {
  const messages: Turn[] = [];
  let thoughts: string | undefined;
  if (instructions != null) messages.push({ role: 'system', content: instructions });
  for (const item of items) {
    if (item.type === 'reasoning') {
      thoughts = thoughtsOf(item);
      continue;
    }
    const thought = { reasoning_content: thoughts };
    thoughts = undefined;
    if (item.type === 'function_call') {
      const call = {
        id: item.call_id,
        type: 'function',
        function: { name: qualified(item.name, item.namespace), arguments: item.arguments },
      };
      const last = messages.at(-1);
      if (last?.role === 'assistant' && thought.reasoning_content === undefined) last.tool_calls = [...(last.tool_calls ?? []), call];
      else messages.push({ role: 'assistant', content: null, tool_calls: [call], ...thought });
    } else if (item.type === 'function_call_output') {
      messages.push({ role: 'tool', content: textOf(item.output), tool_call_id: item.call_id });
    } else messages.push({ role: item.role, content: textOf(item.content), ...(item.role === 'assistant' ? thought : {}) });
  }
  return messages;
}

function chatBodyOf(body: Body, items: readonly ConversationItem[], functions: readonly PlacedFunction[]): object {
  const { tool_choice: choice, text, max_output_tokens: limit } = body;
  const format = text?.format;
  const { type, ...schema } = format ?? { type: 'text' };
  return {
    model: body.model,
    messages: messagesOf(items, body.instructions),
    stream: body.stream,
    max_completion_tokens: limit,
    temperature: body.temperature,
    top_p: body.top_p,
    tools: functions.map(({ tool: { type: kind, ...made } }) => ({ type: kind, function: made })),
    tool_choice: choice == null || typeof choice === 'string' ? choice : { type: 'function', function: { name: choice.name } },
    parallel_tool_calls: functions.length === 0 ? undefined : body.parallel_tool_calls,
    reasoning_effort: body.reasoning?.effort,
    response_format: type === 'json_schema' ? { type, json_schema: schema } : { type },
    deterministic: body.deterministic,
    quorum: body.quorum,
    service_tier: body.service_tier,
  };
}

/** Where a field of a chat request stands here. */
const NAMES: readonly (readonly [RegExp, string])[] = [
  [/^messages/, 'input'],
  [/^response_format\.json_schema\.schema/, 'text.format.schema'],
  [/^response_format/, 'text.format'],
  [/^max_completion_tokens/, 'max_output_tokens'],
  [/^reasoning_effort/, 'reasoning.effort'],
  [/^(tools\[\d+\])\.function\./, '$1.'],
];

const NOT_KEPT = "This grid does not store conversations: set 'previous_response_id', or send the whole conversation.";
const NOT_RUN = 'This grid does not run hosted tools such as web search: disable them in the client.';

/** Clients add some tools without their users knowing, such as Codex's web search. */
function adviceOn({ path = '' }: BadChatRequest, body: unknown): string | null {
  if (path === 'conversation') return NOT_KEPT;
  const [, list, at] = /^(input|tools)\[(\d+)\]\.type$/.exec(path) ?? [];
  if (list === undefined) return null;
  const type = (body as Record<string, { type: unknown }[]>)[list]?.[Number(at)]?.type;
  if (list === 'input') return null;
  return typeof type === 'string' && type !== 'custom' ? NOT_RUN : null;
}

/** What the request says, with all that it refers to in the place of the references. */
function saidIn({ input }: Body, kept: Referable): readonly ConversationItem[] {
  if (typeof input === 'string') return [{ role: 'user', content: input }];
  let referred = 0;
  return input.map((item, at) => {
    if (item.type !== 'item_reference') return item;
    const known = kept.item(item.id, `input[${at}].id`);
    // A name of a few bytes may stand for a megabyte, and thousands of times.
    referred += JSON.stringify(known).length;
    if (referred > MOST_BYTES) throw tooLarge();
    return known;
  });
}

/** @throws BadChatRequest that names the first field that is unknown, not supported, or wrong */
export function parseResponsesRequest(body: unknown, randomSeed: () => number, kept: Referable = NOTHING_KEPT): ResponsesRequest {
  const parsed = parseBody(body);
  if (!parsed.success) {
    const error = badChatRequest(body, parsed.error.issues);
    const advice = adviceOn(error, body);
    throw advice === null ? error : new BadChatRequest(error.openAiCode, error.path ?? '', `${error.message} ${advice}`);
  }
  const { data } = parsed;
  const functions = functionsOf(data);
  const before = data.previous_response_id == null ? null : kept.upTo(data.previous_response_id);
  const items = saidIn(data, kept);
  const isKept = kept.isKept && data.store !== false;
  try {
    return {
      chat: parseChatRequest(chatBodyOf(data, [...(before?.items ?? []), ...items], functions), randomSeed),
      added: isKept ? { previous: before?.previous ?? null, items } : null,
      echo: echoOf(data, isKept),
      namespaces: Object.fromEntries(functions.flatMap(({ tool, namespace }) => (namespace === undefined ? [] : [[tool.name, namespace]]))),
      encodesThoughts: (data.include ?? []).length > 0,
      summarises: data.reasoning?.summary != null,
    };
  } catch (error) {
    if (!(error instanceof BadChatRequest)) throw error;
    const param = NAMES.reduce((at, [found, name]) => at.replace(found, name), error.path ?? '').replace(
      /^tools\[(\d+)\]/,
      (place, at: string) => functions[Number(at)]?.place ?? place,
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
