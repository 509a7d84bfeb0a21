import { z } from 'zod';

import type { ToolCall, ToolChoice } from '#contract/inference/generation.ts';
import { checkToolNames, onlyBuiltInTools, type RequestedTool } from '#gateway/inference/request/chat-request.ts';
import { CallId, JsonSchema, optional, Text, ToolName } from '#gateway/inference/request/schema-parts.ts';

import { CHECKED_BY_CLIENT, customArguments, customParameters, describeCustomTool, InputGrammar } from './custom-tools.ts';
import { refuse } from './errors.ts';

/** The tools of a chat request, the choice among them, and earlier calls. */

/** Built-in tools of OpenAI that clients such as Codex offer unasked, beside their own. The model works without them. */
export const SkippedTool = z.looseObject({
  type: z.enum([
    'web_search',
    'web_search_2025_08_26',
    'web_search_preview',
    'web_search_preview_2025_03_11',
    'image_generation',
    'tool_search',
    'local_shell',
  ]),
});

export const Tool = z.discriminatedUnion('type', [
  z.strictObject({
    type: z.literal('function'),
    function: z.strictObject({
      name: ToolName,
      description: optional(Text),
      parameters: optional(JsonSchema),
      strict: optional(z.boolean()),
    }),
  }),
  z.strictObject({
    type: z.literal('custom'),
    custom: z.strictObject({
      name: ToolName,
      description: optional(Text),
      format: optional(
        z.discriminatedUnion('type', [
          z.strictObject({ type: z.literal('text') }),
          z.strictObject({ type: z.literal('grammar'), grammar: z.strictObject(InputGrammar) }),
        ]),
      ),
    }),
  }),
  SkippedTool,
]);

const Named = z.strictObject({ name: ToolName });
const NamedTool = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('function'), function: Named }),
  z.strictObject({ type: z.literal('custom'), custom: Named }),
]);
/** `any` is Mistral's name for `required`. */
export const Mode = z.enum(['auto', 'none', 'required', 'any']);
export const Choice = z.union([
  Mode,
  z.discriminatedUnion('type', [
    ...NamedTool.options,
    z.strictObject({ type: z.literal('allowed_tools'), allowed_tools: z.strictObject({ mode: Mode, tools: z.array(NamedTool) }) }),
  ]),
]);

/** Ollama's clients send arguments as an object, and a streamed call without arguments is collected as an empty string. */
export const Arguments = z
  .union([Text, JsonSchema])
  .nullish()
  .transform((given) =>
    typeof given === 'string' && given.trim() !== '' ? given : JSON.stringify(typeof given === 'string' ? {} : (given ?? {})),
  );

/** An earlier call. Its name is what a model once wrote, and is repaired if it is not valid. */
export const Call = z.discriminatedUnion('type', [
  z.strictObject({ id: CallId, type: optional(z.literal('function')), function: z.strictObject({ name: Text, arguments: Arguments }) }),
  z.strictObject({ id: CallId, type: z.literal('custom'), custom: z.strictObject({ name: Text, input: Text }) }),
]);

export function callOf(call: z.infer<typeof Call>): ToolCall {
  if (call.type === 'custom') return { id: call.id, name: call.custom.name, arguments: customArguments(call.custom.input) };
  return { id: call.id, ...call.function };
}

export interface OfferedTool extends RequestedTool {
  readonly isCustom: boolean;
  /** Its input has a grammar that the model is only shown. */
  readonly isUnchecked?: boolean;
}

const NO_PARAMETERS = { type: 'object', properties: {}, additionalProperties: false };

function offeredOf(tool: z.infer<typeof Tool>, index: number, ignored: string[]): OfferedTool[] {
  if (tool.type === 'function') {
    const { name, description, parameters, strict } = tool.function;
    const param = `tools[${index}].function`;
    return [
      {
        param,
        schemaParam: `${param}.parameters`,
        name,
        description,
        parameters: parameters ?? NO_PARAMETERS,
        isStrict: strict === true,
        isCustom: false,
      },
    ];
  }
  if (tool.type === 'custom') {
    const { name, format } = tool.custom;
    const grammar = format?.type === 'grammar' ? format.grammar : undefined;
    const description = describeCustomTool(tool.custom.description, grammar);
    const regex = grammar?.syntax === 'regex' ? grammar.definition : undefined;
    const input = { parameters: customParameters(regex), isStrict: false, isChecked: regex !== undefined };
    const param = `tools[${index}].custom`;
    return [
      {
        param,
        schemaParam: `${param}.format`,
        name,
        description,
        ...input,
        isCustom: true,
        isUnchecked: grammar !== undefined && regex === undefined,
      },
    ];
  }
  ignored.push(`tools[].type=${tool.type}`);
  return [];
}

/** @throws BadChatRequest if the model may call a tool whose grammar nobody checks */
function checkGrammars(tools: readonly OfferedTool[], choice: ToolChoice): void {
  for (const { name, schemaParam, isUnchecked } of tools) {
    const isCallable = typeof choice === 'string' ? choice !== 'none' : choice.name === name;
    if (isUnchecked === true && isCallable && !(choice === 'auto' && CHECKED_BY_CLIENT.test(name)))
      refuse(schemaParam, "the grid enforces no Lark grammar; use the syntax 'regex', or move the grammar into the tool's description");
  }
}

const nameOf = (tool: z.infer<typeof NamedTool>): string => (tool.type === 'custom' ? tool.custom : tool.function).name;
const modeOf = (mode: z.infer<typeof Mode>): ToolChoice => (mode === 'any' ? 'required' : mode);

interface ToolFields {
  readonly tools?: readonly z.infer<typeof Tool>[] | null | undefined;
  readonly tool_choice?: z.infer<typeof Choice> | null | undefined;
  readonly parallel_tool_calls?: boolean | null | undefined;
}

/**
 * The tools that the model is offered, and the choice among them.
 *
 * @param ignored receives the fields that have no effect
 * @throws BadChatRequest
 */
export function toolsOf(body: ToolFields, ignored: string[]): { tools: OfferedTool[]; choice: ToolChoice } {
  let tools = (body.tools ?? []).flatMap((tool, index) => offeredOf(tool, index, ignored));
  checkToolNames(tools);
  const names = new Set(tools.map(({ name }) => name));
  const checked = (name: string): string => (names.has(name) ? name : refuse('tool_choice', `'${name}' is not among the tools`));
  const given = body.tool_choice ?? 'auto';
  let choice: ToolChoice;
  if (typeof given === 'string') choice = modeOf(given);
  else if (given.type === 'allowed_tools') {
    const allowed = new Set(given.allowed_tools.tools.map((tool) => checked(nameOf(tool))));
    tools = tools.filter(({ name }) => allowed.has(name));
    choice = modeOf(given.allowed_tools.mode);
  } else choice = { name: checked(nameOf(given)) };
  checkGrammars(tools, choice);
  if (tools.length > 0) return { tools, choice };
  if (choice === 'required') refuse('tool_choice', "needs 'tools'");
  if (given === 'auto' && body.tools?.[0] !== undefined) throw onlyBuiltInTools(body.tools[0].type);
  if (body.tool_choice != null) ignored.push('tool_choice');
  if (body.parallel_tool_calls != null) ignored.push('parallel_tool_calls');
  return { tools, choice };
}
