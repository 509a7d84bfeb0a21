import { isDeepStrictEqual } from 'node:util';

import { z } from 'zod';

import type { ImageInput } from '#contract/inference/chat-image.ts';
import type { GenerationRequest, Thinking, ToolChoice } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import type { Completion } from '#gateway/inference/dialect.ts';
import type { Reading } from '#gateway/inference/request/attachments.ts';
import { refuse } from '#gateway/inference/request/bad-request.ts';
import {
  checkedChatRequest,
  isConstrained,
  checkToolNames,
  mayCallTools,
  onlyBuiltInTools,
  outputFieldsOf,
  reasoningFieldsOf,
  type RequestedOutput,
  type RequestedTool,
  withSchemaInstruction,
} from '#gateway/inference/request/chat-request.ts';
import { lenientParser } from '#gateway/inference/request/lenient-parser.ts';
import { OF_OTHER_APIS, type RefusedFields, refusing, UNAPPLIED } from '#gateway/inference/request/refused-fields.ts';
import { samplingOf } from '#gateway/inference/request/schema-parts.ts';
import { budgetOf, templateArgumentsOf, thinkingOf } from '#gateway/inference/request/thinking-fields.ts';

import { conversationOf } from './conversation.ts';
import { ThreadNotFound } from './errors.ts';
import type { MessageFormat } from './message-writer.ts';
import { MessageBody, PromptBody } from './schema.ts';
import { withSystemChanges } from './system-changes.ts';

/** Translates a request of the Messages API into the grid's `GenerationRequest`. */

const REFUSED: RefusedFields = {
  ...refusing('mcp_servers container', "The grid runs no tools; run them in the client, and describe them in 'tools'."),
  'output_config.task_budget': ["Use 'max_tokens'."],
};
const parseMessageBody = lenientParser(MessageBody, {
  ...UNAPPLIED,
  ...OF_OTHER_APIS,
  ...REFUSED,
  compaction: ['Ask the model for a summary.'],
});
const parsePromptBody = lenientParser(PromptBody, REFUSED);

const THINKING_TYPES = { enabled: 'enabled', adaptive: 'adaptive', between_tools: 'adaptive', disabled: 'disabled' } as const;

/** A request that continues a thread has only the newest messages, so its `thread` cannot be ignored. */
const Continuation = z.object({ thread: z.object({ type: z.literal('continue') }) });

interface Parsed extends Pick<Completion, 'schemaNotes'> {
  readonly model: string;
  readonly request: GenerationRequest;
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
}

export interface MessageRequest extends Omit<Parsed, 'model'> {
  readonly stream: boolean;
  readonly response: Omit<MessageFormat, 'id'>;
}

/** @throws GridError that names the first field that is invalid or not supported */
export function parseMessageRequest(body: unknown, randomSeed: () => number, images: ImageInput = 'accepted'): MessageRequest {
  if (Continuation.safeParse(body).success) throw new ThreadNotFound();
  const { data, ignored } = parseMessageBody(body);
  const { model, max_tokens: maxTokens, temperature, top_p: topP, top_k: topK } = data;
  const stops = data.stop_sequences ?? [];
  // For `max_tokens: 0` the engine generates one token, which is discarded.
  const sampling = samplingOf(
    { temperature, top_p: topP, top_k: topK, stop: stops },
    { maxTokens: Math.max(1, maxTokens), logprobs: undefined, randomSeed },
  );
  const { request, schemaNotes } = requestOf(data, stops.length === 0 ? sampling : { ...sampling, includeStop: true }, { images, ignored });
  const display = data.thinking?.display === 'omitted' ? 'omitted' : 'shown';
  return {
    request,
    schemaNotes,
    ignored,
    stream: data.stream ?? false,
    response: { model, maxTokens, stops, calls: mayCallTools(request), thinking: request.thinking === 'none' ? 'none' : display },
  };
}

/** The body of `count_tokens`. @throws as `parseMessageRequest` */
export function parseCountRequest(body: unknown, images: ImageInput = 'accepted'): Parsed {
  if (Continuation.safeParse(body).success) throw new ThreadNotFound();
  const { data, ignored } = parsePromptBody(body);
  const sampling = { maxTokens: 1, temperature: 0, topP: 1, seed: 0, stop: [] };
  return { model: data.model, ignored, request: requestOf(data, sampling, { images, ignored }).request };
}

function requestOf(sent: PromptBody, sampling: SamplingOptions, reading: Reading): Pick<Parsed, 'request' | 'schemaNotes'> {
  const body = withSystemChanges(sent);
  const { ignored } = reading;
  const conversation = conversationOf(body, reading);
  const output = outputOf(body, ignored);
  const { schema } = output.format;
  const isPrefill = conversation.at(-1)?.role === 'assistant';
  if (isPrefill && isConstrained(output))
    refuse('messages', 'a last message of the assistant cannot be combined with an output format or a forced tool call; remove it');
  const messages = schema === undefined ? conversation : withSchemaInstruction(conversation, schema, 'response');
  const common = { ...body, thinking: body.thinking && { ...body.thinking, type: THINKING_TYPES[body.thinking.type] } };
  const reasoning = reasoningFieldsOf(effortOf(body, thinkingOf(common), isPrefill, ignored), budgetOf(common));
  const { schemaNotes, ...fields } = outputFieldsOf(output, ignored);
  return {
    schemaNotes,
    request: checkedChatRequest({ messages, sampling, ...reasoning, ...templateArgumentsOf(common), ...fields }, output),
  };
}

/**
 * Unlike in the OpenAI API, a model reasons only on request: clients expect the first block to be text.
 *
 * @param asked by `thinking` and the template's variables
 */
function effortOf({ thinking, output_config: config }: PromptBody, asked: Thinking, isPrefill: boolean, ignored: string[]): Thinking {
  const isOn = asked === 'auto' ? thinking != null : asked !== 'none';
  if (isPrefill && isOn && asked !== 'auto') refuse('thinking', 'cannot be enabled if the last message is the assistant’s; remove either');
  if (!isOn || isPrefill) {
    if (isOn) ignored.push('thinking');
    if (config?.effort != null) ignored.push('output_config.effort');
    return 'none';
  }
  return config?.effort ?? asked;
}

function outputOf(body: PromptBody, ignored: string[]): RequestedOutput & { readonly format: { readonly schema: object | undefined } } {
  const tools = toolsOf(body, ignored);
  const current = body.output_config?.format;
  if (current != null && !isDeepStrictEqual(body.output_format ?? current, current))
    refuse('output_format', "conflicts with 'output_config.format'");
  const param = current == null ? 'output_format.schema' : 'output_config.format.schema';
  return {
    tools,
    choice: choiceOf(body, tools, ignored),
    parallel: body.tool_choice?.disable_parallel_tool_use !== true,
    format: { param, schema: (current ?? body.output_format)?.schema, isStrict: true },
  };
}

function toolsOf({ tools: given, tool_choice: choice }: PromptBody, ignored: string[]): RequestedTool[] {
  const tools: RequestedTool[] = [];
  for (const [index, tool] of (given ?? []).entries()) {
    if ('ignoredType' in tool) {
      ignored.push(`tools[].type=${tool.ignoredType}`);
      continue;
    }
    const { name, input_schema: parameters, input_examples: examples, strict } = tool;
    const description = examples?.length
      ? `${tool.description ?? ''}\n\nExamples of inputs: ${JSON.stringify(examples)}`
      : tool.description;
    const param = `tools[${index}]`;
    tools.push({ param, schemaParam: `${param}.input_schema`, name, description, parameters, isStrict: strict === true });
  }
  const [first] = given ?? [];
  if (tools.length === 0 && first !== undefined && 'ignoredType' in first && (choice?.type ?? 'auto') === 'auto')
    throw onlyBuiltInTools(first.ignoredType);
  checkToolNames(tools);
  return tools;
}

function choiceOf({ tool_choice: given }: PromptBody, tools: readonly RequestedTool[], ignored: string[]): ToolChoice {
  if (given == null) return 'auto';
  const why = "among the tools that have an 'input_schema'; the grid runs no server tools";
  if (given.type === 'tool')
    return tools.some(({ name }) => name === given.name) ? { name: given.name } : refuse('tool_choice', `'${given.name}' is not ${why}`);
  if (given.type === 'any') return tools.length > 0 ? 'required' : refuse('tool_choice', `there is no choice ${why}`);
  if (tools.length === 0) ignored.push('tool_choice');
  return given.type;
}
