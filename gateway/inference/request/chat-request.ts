import { z } from 'zod';

import { sizeText } from '#contract/data/size-text.ts';
import {
  type ChatMessage,
  GenerationRequest,
  MAX_SCHEMA,
  type Thinking,
  type ToolChoice,
  type ToolSpec,
  type ToolUse,
} from '#contract/inference/generation.ts';
import { answerGrammar, type AnswerShape, UnsupportedAnswer } from '#contract/inference/grammar/answer-grammar.ts';
import { typeOnly } from '#contract/inference/grammar/json-schema.ts';

import { BadChatRequest, refuse, unsupportedParameter } from './bad-request.ts';
import { checkFinal, MAX_BYTES } from './final-check.ts';
import { paramOf } from './schema-errors.ts';
import { piecesOf } from './unknown-text.ts';

/** Translates the tools and the output format of a chat request, in any dialect, into the contract's fields. */

export interface RequestedTool {
  /** The tool's place in the request, such as `tools[2].function`, and that of its schema. */
  readonly param: string;
  readonly schemaParam: string;
  readonly name: string;
  readonly description: string | null | undefined;
  readonly parameters: object;
  readonly isStrict: boolean;
  /** Its calls are checked like those of a strict tool, but its schema may have keywords that no grammar enforces. */
  readonly isChecked?: boolean;
}

export interface RequestedOutput {
  readonly tools: readonly RequestedTool[];
  readonly choice: ToolChoice;
  readonly parallel: boolean;
  /** `param` is the schema's place in the request. An undefined schema allows any text. */
  readonly format: { readonly param: string; readonly schema: unknown; readonly isStrict: boolean };
}

type OutputFields = Pick<GenerationRequest, 'toolUse' | 'grammar' | 'jsonSchema' | 'wholeSchema'> & {
  /** As `Completion.schemaNotes`. */
  readonly schemaNotes?: readonly string[] | undefined;
};

/** The least that a tool counts towards the size of a request, because even the shortest one adds its rules to the grammar. */
const MIN_TOOL_BYTES = 1_024;

/** @throws BadChatRequest if two tools have the same name */
export function checkToolNames(tools: readonly RequestedTool[]): void {
  const names = new Set<string>();
  for (const { name, param } of tools) {
    if (names.has(name)) refuse(`${param}.name`, 'is the name of another tool too');
    names.add(name);
  }
}

/** Agents offer a provider's built-in tools unasked, beside their own. A request that has no others depends on them. */
export function onlyBuiltInTools(type: string): BadChatRequest {
  return unsupportedParameter('tools[0]', `It runs no built-in tools such as '${type.slice(0, 100)}'; offer a function of your own.`);
}

/**
 * @param ignored receives the fields that have no effect
 * @throws BadChatRequest for tools or a schema that are too long, and for a strict schema that is not enforceable
 */
export function outputFieldsOf(output: RequestedOutput, ignored: string[]): OutputFields {
  const { schema } = output.format;
  const toolUse = toolUseOf(output);
  const wholeSchema = schema === undefined ? undefined : JSON.stringify(schema);
  let jsonSchema = wholeSchema;
  checkSizes(output, jsonSchema, toolUse);
  let schemaNotes: readonly string[] | undefined;
  const grammar = grammarOf(output, toolUse, {
    // The finished reply is checked against all keywords, except for the arguments of a tool that is not strict.
    onNotes: (notes) => (schemaNotes = notes.filter((note) => note.startsWith('narrowed=') || hasLooseTools({ toolUse }))),
    // A non-strict schema that is too ambiguous for a grammar is reduced to its top-level type, for every engine.
    onAmbiguous: () => (jsonSchema = JSON.stringify(typeOnly(schema))),
    onInvalidTool: (tool) => ignored.push(output.tools[tool]?.schemaParam.replaceAll(/\[\d+\]/g, '[]') ?? 'tools'),
  });
  return {
    schemaNotes,
    ...(toolUse === undefined ? {} : { toolUse }),
    ...(grammar === undefined ? {} : { grammar }),
    ...(jsonSchema === undefined ? {} : { jsonSchema }),
    ...(jsonSchema !== wholeSchema && { wholeSchema }),
  };
}

/** A budget of 0 turns the reasoning off, and -1 sets no limit. Any other asks for reasoning. */
export function reasoningFieldsOf(
  thinking: Thinking,
  budget: number | null | undefined,
): Pick<GenerationRequest, 'thinking' | 'reasoningBudget'> {
  if (budget == null || budget < 0) return { thinking };
  if (budget === 0 || thinking === 'none') return { thinking: 'none' };
  return { thinking: thinking === 'auto' ? 'on' : thinking, reasoningBudget: budget };
}

export function mayCallTools({ toolUse }: Pick<GenerationRequest, 'toolUse'>): boolean {
  return toolUse !== undefined && toolUse.choice !== 'none';
}

export function hasLooseTools(request: Pick<GenerationRequest, 'toolUse'>): boolean {
  return mayCallTools(request) && request.toolUse?.tools.some(({ strict }) => !strict) === true;
}

function toolUseOf({ tools, choice, parallel }: RequestedOutput): ToolUse | undefined {
  if (tools.length === 0) return undefined;
  return {
    tools: tools.map(({ name, description, parameters, isStrict, isChecked }) => ({
      name,
      ...(description == null ? {} : { description }),
      parameters: JSON.stringify(parameters),
      ...((isStrict || isChecked) && { strict: true as const }),
    })),
    choice,
    parallel,
  };
}

/** Precedes the compilation, because a request may have schemas of megabytes. */
function checkSizes({ tools, format }: RequestedOutput, schema: string | undefined, toolUse: ToolUse | undefined): void {
  const why = (): string => `expected at most ${MAX_SCHEMA.toLocaleString('en')} characters`;
  if (schema !== undefined && schema.length > MAX_SCHEMA) refuse(format.param, why());
  const long = tools[toolUse?.tools.findIndex(({ parameters }) => parameters.length > MAX_SCHEMA) ?? -1];
  if (long !== undefined) refuse(long.schemaParam, why());
  const sizeOf = ({ name, description = '', parameters }: ToolSpec): number =>
    Math.max(MIN_TOOL_BYTES, name.length + description.length + parameters.length);
  if ((toolUse?.tools ?? []).reduce((sum, tool) => sum + sizeOf(tool), 0) > MAX_BYTES)
    refuse('tools', `expected at most ${sizeText(MAX_BYTES)}, in which each tool counts as at least 1 KiB; offer fewer tools`);
}

function grammarOf(
  { tools, format }: RequestedOutput,
  toolUse: ToolUse | undefined,
  events: Pick<AnswerShape, 'onAmbiguous' | 'onInvalidTool' | 'onNotes'>,
): string | undefined {
  const toolSchemas = tools.map(({ parameters, isStrict }) => ({ schema: parameters, isStrict }));
  try {
    return answerGrammar({ schema: format.schema, isStrict: format.isStrict, toolUse, toolSchemas, ...events });
  } catch (error) {
    if (!(error instanceof UnsupportedAnswer)) throw error;
    const where = error.tool === null ? format.param : (tools[error.tool]?.schemaParam ?? 'tools');
    const at = error.at === '' ? where : `${where}.${error.at.slice(0, 200)}`;
    throw new BadChatRequest('invalid_schema', at, `Unsupported schema at '${at}': ${error.message}.`);
  }
}

const Choice = z.strictObject({ type: z.literal('string').optional(), enum: z.array(z.string()) });
const Fields = z.strictObject({
  type: z.literal('object'),
  properties: z.record(z.string(), Choice),
  required: z.array(z.string()).length(1),
  additionalProperties: z.literal(false),
});

/** Shows the model the schema of its output, whose descriptions no grammar conveys. @param about the schema's name and purpose */
export function withSchemaInstruction(messages: readonly ChatMessage[], schema: object, about: string): ChatMessage[] {
  const [choice, other] = Object.values(Fields.safeParse(schema).data?.properties ?? {});
  // A small model copies the first value of a schema that is only a list of them.
  if (choice !== undefined && other === undefined && about === 'choice') {
    const values = choice.enum.map((value) => (value.includes(',') ? JSON.stringify(value) : value));
    return withInstruction(messages, `Possible answers: ${values.join(', ')}.`);
  }
  return withInstruction(messages, `Answer with JSON that follows this schema (${about}):\n${JSON.stringify(schema)}`);
}

/**
 * Appends a text to a message up to the user's first, so that the chat's next request has the same prefix and the template sees no
 * additional role.
 *
 * Requests may share a document or the instruction, and only the one that comes first is cached. So the instruction follows the last of
 * those messages that is longer than itself, and otherwise the first.
 */
export function withInstruction(messages: readonly ChatMessage[], instruction: string): ChatMessage[] {
  const isInput = (role: ChatMessage['role']): boolean => role === 'system' || role === 'user';
  const firstInput = messages.findIndex(({ role }) => isInput(role));
  if (firstInput < 0) return [{ role: 'system', content: instruction }, ...messages];
  const firstUser = messages.findIndex(({ role }) => role === 'user');
  const opening = firstUser < 0 ? messages : messages.slice(0, firstUser + 1);
  const lastLong = opening.findLastIndex(({ role, content }) => isInput(role) && content.length > instruction.length);
  const extended = (content: string): string => (content === '' ? instruction : `${content}\n\n${instruction}`);
  const target = Math.max(firstInput, lastLong);
  return messages.map((message, at) => (at === target ? { ...message, content: extended(message.content) } : message));
}

/** A message that was joined from several parts may be too long. It continues in further messages, of which the last makes the calls. */
function splitIfLong(message: ChatMessage): ChatMessage[] {
  const { role, content, images } = message;
  const pieces = piecesOf(content);
  if (pieces.length <= 1 || images !== undefined) return [message];
  const own = role === 'assistant' ? pieces.length - 1 : 0;
  return pieces.map((piece, at) =>
    at === own ? { ...message, content: piece } : { role: role === 'tool' ? 'user' : role, content: piece },
  );
}

/** Whether a grammar determines how the reply begins. It starts at the first generated token, so it cannot continue a text. */
export function isConstrained({ format, choice }: RequestedOutput): boolean {
  return format.schema !== undefined || (choice !== 'auto' && choice !== 'none');
}

/** Follows a last message of the assistant that is not to be continued. Many templates and servers refuse two of its messages in a row. */
export const NEXT_TURN = { role: 'user', content: '[Write the next message.]' } as const;

/** Validates a translated request against the contract, naming the client's own fields. @throws as `checkFinal` */
export function checkedChatRequest(request: GenerationRequest, output: RequestedOutput): GenerationRequest {
  const { tools, format } = output;
  const messages = request.messages?.flatMap(splitIfLong);
  const last = messages?.at(-1);
  if (last?.role === 'assistant' && last.content !== '' && !last.toolCalls && isConstrained(output)) messages?.push(NEXT_TURN);
  return checkFinal(GenerationRequest, { ...request, ...(messages && { messages }) }, (path) => {
    const [field, , index, part = ''] = path;
    if (field === 'toolUse') return `${tools[Number(index)]?.param}.${String(part)}`;
    if (field === 'sampling') return path[1] === 'logitBias' ? 'logit_bias' : String(path[1]);
    if (field === 'grammar' && mayCallTools(request)) return 'tools';
    return field === 'grammar' || field === 'jsonSchema' ? format.param : paramOf(path);
  });
}
