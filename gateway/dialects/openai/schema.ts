import { z } from 'zod';

import {
  type ChatMessage,
  GenerationRequest,
  MOST_SCHEMA,
  NO_TOKEN_LIMIT,
  type ToolChoice,
  type ToolUse,
} from '#contract/inference/generation.ts';
import { answerGrammar, UnsupportedAnswer } from '#contract/inference/grammar/answer-grammar.ts';
import { typeOnly } from '#contract/inference/grammar/json-schema.ts';

import { ResponseFormat, schemaOf, withSchema } from './answer-format.ts';
import { BadChatRequest } from './errors.ts';
import { givenFields } from './given-fields.ts';
import { lastLook } from './last-look.ts';
import { badChatRequest, paramOf } from './schema-errors.ts';
import {
  CacheHints,
  CallId,
  Description,
  Harmless,
  JsonSchema,
  ModelName,
  optional,
  quorumProblem,
  RunFields,
  runOf,
  SamplingFields,
  samplingOf,
  StreamFields,
  Text,
  textWithin,
  TokenLimit,
  Verbosity,
} from './schema-parts.ts';
import { ThinkingFields, thinkingOf, ThoughtFields, thoughtsOf } from './schema-thinking.ts';
import type { Tier } from '#gateway/inference/tier.ts';
import { tierOf } from './service-tier.ts';

/**
 * `POST /v1/chat/completions`. Every field is either honoured or refused by name: a field that is dropped in silence gives an
 * answer to another question.
 */

const TextPart = z.strictObject({ type: z.literal('text'), text: Text, ...CacheHints });
const Content = z.union([Text, z.array(TextPart).min(1).max(1000)]);
const FunctionName = z.string().regex(/^[A-Za-z0-9_.-]{1,64}$/, 'must be 1 to 64 letters, digits, dots, dashes or underscores');
const Call = z.strictObject({
  id: CallId,
  type: z.literal('function'),
  // Who collects a streamed call keeps its place in the stream: Open WebUI does.
  index: optional(z.int().min(0)),
  function: z.strictObject({
    name: FunctionName,
    arguments: Text,
    // Clients that parse arguments hand the parsed ones back.
    parsed_arguments: z.unknown().optional(),
    // Hugging Face's writes a null.
    description: optional(z.never()),
  }),
});

/** What an answer has besides its text, with the nulls and the empty list that this API, others like it, and their clients gave it. */
const Said = {
  tool_calls: optional(z.array(Call).max(128)),
  tool_call_id: optional(z.never()),
  refusal: optional(z.never()),
  audio: optional(z.never()),
  function_call: optional(z.never()),
  annotations: optional(z.array(z.unknown()).max(0)),
  parsed: z.unknown().optional(),
  // LiteLLM's: what it does not know of an answer, as the null of `refusal`, or what another provider wants to have back.
  provider_specific_fields: optional(z.looseObject({ refusal: optional(z.never()) })),
  ...ThoughtFields,
};
/** OpenAI's Agents SDK hands an answer back as a part of itself that has all the rest of it. */
const SaidPart = z.strictObject({ type: z.literal('text'), text: Text, role: optional(z.literal('assistant')), ...Said, ...CacheHints });

/** Beside what is said. Templates have no place for who speaks. */
const Aside = { name: optional(textWithin(0, 64)), ...CacheHints };
const Message = z.discriminatedUnion('role', [
  z.strictObject({ role: z.enum(['system', 'developer', 'user']), content: Content, ...Aside }),
  z.strictObject({
    role: z.literal('assistant'),
    ...Aside,
    content: optional(z.union([Text, z.array(SaidPart).min(1).max(1000)])),
    ...Said,
  }),
  z.strictObject({ role: z.literal('tool'), content: Content, tool_call_id: CallId, ...Aside }),
]);

const Tool = z.strictObject({
  type: z.literal('function'),
  function: z.strictObject({
    name: FunctionName,
    description: optional(Description),
    parameters: optional(JsonSchema),
    strict: optional(z.boolean()),
  }),
});
const Choice = z.union([
  z.enum(['auto', 'none', 'required']),
  z.strictObject({ type: z.literal('function'), function: z.strictObject({ name: FunctionName }) }),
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
  tools: optional(z.array(Tool).max(128)),
  tool_choice: optional(Choice),
  parallel_tool_calls: optional(z.boolean()),
  response_format: optional(ResponseFormat),
  // Nothing is kept here, whatever is wished.
  store: optional(z.boolean()),
  modalities: optional(z.array(z.literal('text')).max(1)),
  verbosity: Verbosity,
  ...ThinkingFields,
  ...RunFields,
  ...Harmless,
});
type Body = z.infer<typeof Body>;
const parseBody = givenFields(Body);

/** A chat request in the grid's own terms. */
export interface ChatRequest {
  readonly model: string;
  readonly stream: boolean;
  readonly includeUsage: boolean;
  /** Choices. */
  readonly n: number;
  readonly logprobs: boolean;
  /** Devices that must agree on each answer. */
  readonly quorum: number;
  readonly tier: Tier;
  /** The answer may hold calls. */
  readonly calls: boolean;
  readonly request: GenerationRequest;
}

function textOf(content: z.infer<typeof Content> | null | undefined): string {
  if (content == null) return '';
  return typeof content === 'string' ? content : content.map((part) => part.text).join('\n');
}

function messageOf(message: z.infer<typeof Message>): ChatMessage {
  const content = textOf(message.content);
  if (message.role === 'tool') return { role: 'tool', content, toolCallId: message.tool_call_id };
  if (message.role !== 'assistant') return { role: message.role === 'developer' ? 'system' : message.role, content };
  const places = [message, ...(Array.isArray(message.content) ? message.content : [])];
  const calls = places.find(({ tool_calls: made }) => made != null && made.length > 0)?.tool_calls ?? [];
  const said: ChatMessage = { role: 'assistant', content, ...places.map(thoughtsOf).find(({ thoughts }) => thoughts !== undefined) };
  if (calls.length === 0) return said;
  return {
    ...said,
    toolCalls: calls.map((call) => ({ id: call.id, name: call.function.name, arguments: call.function.arguments })),
  };
}

/**
 * What clients put together of several parts comes as several system messages, and so do `instructions` with a developer's message behind them. Many chat
 * templates know one, and raise at the next.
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
    // Not `join`: it would copy all of them again for each.
    joined[joined.length - 1] = { ...before, content: before.content + between + message.content };
  }
  return joined;
}

const NO_PARAMETERS = { type: 'object', properties: {}, additionalProperties: false };

function toolUseOf(body: Body): ToolUse | undefined {
  const tools = body.tools ?? [];
  if (tools.length === 0) {
    if (body.tool_choice != null && body.tool_choice !== 'none' && body.tool_choice !== 'auto') refuse('tool_choice', "needs 'tools'");
    return undefined;
  }
  const given = body.tool_choice ?? 'auto';
  const choice: ToolChoice = typeof given === 'string' ? given : { name: given.function.name };
  if (typeof choice === 'object' && !tools.some((tool) => tool.function.name === choice.name))
    refuse('tool_choice', `'${choice.name}' is not among the tools`);
  const names = tools.map((tool) => tool.function.name);
  const twice = names.findIndex((name, index) => names.indexOf(name) !== index);
  if (twice >= 0) refuse(`tools[${twice}].function.name`, 'is the name of another tool too');
  return {
    tools: tools.map(({ function: { name, description, parameters } }) => ({
      name,
      ...(description == null ? {} : { description }),
      parameters: JSON.stringify(parameters ?? NO_PARAMETERS),
    })),
    choice,
    parallel: body.parallel_tool_calls ?? true,
  };
}

/** @throws BadChatRequest */
function refuse(param: string, why: string): never {
  throw new BadChatRequest('invalid_value', param, `Invalid value for '${param}': ${why}.`);
}

/** Before anything is made of them: a request may bring schemas of megabytes. @throws BadChatRequest */
function checkSizes(schema: string | undefined, toolUse: ToolUse | undefined): void {
  const why = (): string => `expected at most ${MOST_SCHEMA.toLocaleString('en')} characters`;
  if (schema !== undefined && schema.length > MOST_SCHEMA) refuse('response_format.json_schema.schema', why());
  const long = toolUse?.tools.findIndex(({ parameters }) => parameters.length > MOST_SCHEMA) ?? -1;
  if (long >= 0) refuse(`tools[${long}].function.parameters`, why());
}

/** @throws BadChatRequest that names where in a strict schema something cannot be enforced */
function grammarOf(
  { response_format: format, tools }: Body,
  schema: unknown,
  toolUse: ToolUse | undefined,
  onAmbiguous: () => void,
): string | undefined {
  const isStrict = format?.type === 'json_schema' && format.json_schema.strict === true;
  const toolSchemas = (tools ?? []).map(({ function: { parameters, strict } }) => ({
    schema: parameters ?? NO_PARAMETERS,
    isStrict: strict === true,
  }));
  try {
    return answerGrammar({ schema, isStrict, toolUse, toolSchemas, onAmbiguous });
  } catch (error) {
    if (!(error instanceof UnsupportedAnswer)) throw error;
    const where = error.tool === null ? 'response_format.json_schema.schema' : `tools[${error.tool}].function.parameters`;
    const at = error.at === '' ? where : `${where}.${error.at.slice(0, 200)}`;
    throw new BadChatRequest('invalid_schema', at, `Unsupported schema at '${at}': ${error.message}.`);
  }
}

function checkTogether(body: Body): void {
  const { max_tokens: maxTokens, max_completion_tokens: maxCompletionTokens } = body;
  if (body.stream_options != null && body.stream !== true) refuse('stream_options', "is only allowed when 'stream' is true");
  if (maxTokens != null && maxCompletionTokens != null && maxTokens !== maxCompletionTokens)
    refuse('max_tokens', "conflicts with 'max_completion_tokens'");
  if (body.top_logprobs != null && body.logprobs !== true) refuse('top_logprobs', "needs 'logprobs' to be true");
  const problem = quorumProblem(body);
  if (problem !== null) refuse('quorum', problem);
  if (body.parallel_tool_calls != null && (body.tools ?? []).length === 0) refuse('parallel_tool_calls', "needs 'tools'");
}

/** Characters in all messages together, far below what a link carries. */
const FEW_CHARACTERS = 100_000;

/**
 * Whether every field reaches the agent unchanged: nothing was translated or compiled, and only a few short texts were joined. The final
 * validation then cannot fail, because the contract's bounds are at least as wide as those of `Body`.
 */
function isPlain({ messages, tools, response_format: format, logit_bias: bias }: Body): boolean {
  if (tools != null || format != null || bias != null) return false;
  let characters = 0;
  for (const message of messages) {
    if (typeof message.content !== 'string' || (message.role === 'assistant' && message.tool_calls != null)) return false;
    characters += message.content.length + (message.role === 'assistant' ? (thoughtsOf(message).thoughts?.length ?? 0) : 0);
  }
  return characters <= FEW_CHARACTERS;
}

/** What the client calls that place in the request that an agent gets. */
function nameOf(path: readonly PropertyKey[], calls: boolean): string {
  const [field, , index, part = ''] = path;
  if (field === 'toolUse') return `tools[${String(index)}].function.${String(part)}`;
  if (field === 'sampling') return path[1] === 'logitBias' ? 'logit_bias' : String(path[1]);
  if (field === 'grammar' && calls) return 'tools';
  return field === 'grammar' || field === 'jsonSchema' ? 'response_format.json_schema.schema' : paramOf(path);
}

/**
 * @param body the parsed JSON of the request
 * @param randomSeed gives the seed, 0 to 2^32 - 1, of a request that brings none
 * @throws BadChatRequest that names the first field that is unknown, not supported, or wrong
 */
export function parseChatRequest(body: unknown, randomSeed: () => number): ChatRequest {
  const parsed = parseBody(body);
  if (!parsed.success) throw badChatRequest(body, parsed.error.issues);
  const { data } = parsed;
  checkTogether(data);
  const thinking = thinkingOf(data, refuse);
  const toolUse = toolUseOf(data);
  const schema = schemaOf(data.response_format);
  let jsonSchema = schema === undefined ? undefined : JSON.stringify(schema);
  checkSizes(jsonSchema, toolUse);
  const grammar = grammarOf(data, schema, toolUse, () => (jsonSchema = JSON.stringify(typeOnly(schema))));
  const calls = toolUse !== undefined && toolUse.choice !== 'none';
  const request: GenerationRequest = {
    messages: withSchema(withOneSystem(data.messages.map(messageOf)), data.response_format),
    sampling: samplingOf(data, {
      maxTokens: data.max_completion_tokens ?? data.max_tokens ?? NO_TOKEN_LIMIT,
      logprobs: data.logprobs === true ? (data.top_logprobs ?? 0) : undefined,
      randomSeed,
    }),
    thinking,
    ...runOf(data),
    ...(toolUse === undefined ? {} : { toolUse }),
    ...(grammar === undefined ? {} : { grammar }),
    ...(jsonSchema === undefined ? {} : { jsonSchema }),
  };
  return {
    model: data.model,
    stream: data.stream ?? false,
    includeUsage: data.stream_options?.include_usage ?? false,
    n: data.n ?? 1,
    logprobs: data.logprobs ?? false,
    quorum: data.quorum ?? 1,
    tier: tierOf(data.service_tier),
    calls,
    request: isPlain(data) ? request : lastLook(GenerationRequest, request, (path) => nameOf(path, calls)),
  };
}
