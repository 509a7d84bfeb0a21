import { z } from 'zod';

import { MAX_TOOL_NAME, ToolSpec } from '#contract/inference/generation.ts';
import { strictSchemaCheck } from '#contract/inference/grammar/answer-grammar.ts';
import { Text, JsonSchema, optional, textWithin } from '#gateway/inference/request/schema-parts.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';

import { InputGrammar } from '../custom-tools.ts';
import { Mode, type OfferedTool, SkippedTool, Tool as ChatTool, toolsOf } from '../schema-tools.ts';
import type { ChatRequest } from '../schema.ts';
import { qualified } from './tool-namespaces.ts';

/** The tools of a Responses request, and their translation into those of a chat request. */

/** The name of a tool or a namespace. */
const Name = textWithin(1, MAX_TOOL_NAME);
const Callable = z.discriminatedUnion('type', [
  z.strictObject({
    type: z.literal('function'),
    name: Name,
    description: optional(Text),
    parameters: optional(JsonSchema),
    strict: optional(z.boolean()),
  }),
  z.strictObject({
    type: z.literal('custom'),
    name: Name,
    description: optional(Text),
    format: optional(
      z.discriminatedUnion('type', [
        z.strictObject({ type: z.literal('text') }),
        z.strictObject({ type: z.literal('grammar'), ...InputGrammar }),
      ]),
    ),
  }),
]);

export const Tool = z.discriminatedUnion('type', [
  ...Callable.options,
  z
    .strictObject({
      type: z.literal('namespace'),
      name: Name,
      description: optional(Text),
      tools: z.array(Callable).min(1),
    })
    .refine(({ name, tools }) => tools.every((tool) => qualified(tool.name, name).length <= MAX_TOOL_NAME), {
      path: ['name'],
      message: `has more than ${MAX_TOOL_NAME} characters with '__' and the name of one of its tools`,
    }),
  SkippedTool,
]);

const NamedTool = z.strictObject({ type: z.enum(['function', 'custom']), name: Name });
export const Choice = z.union([
  Mode,
  z.discriminatedUnion('type', [NamedTool, z.strictObject({ type: z.literal('allowed_tools'), mode: Mode, tools: z.array(NamedTool) })]),
]);

export interface PlacedTool {
  /** The tool's place in the Responses request, for errors. */
  readonly place: string;
  /** The name that the model knows. Absent for a built-in tool. */
  readonly name?: string;
  /** The name that the model knows, and the namespace. */
  readonly inNamespace?: readonly [name: string, namespace: string];
  /** The tool in the form of a chat request. */
  readonly tool: object;
}

function chatToolOf(tool: z.infer<typeof Callable>): object {
  const { name, description } = tool;
  if (tool.type === 'function')
    return { type: 'function', function: { name, description, parameters: tool.parameters, strict: tool.strict } };
  if (tool.format?.type !== 'grammar') return { type: 'custom', custom: { name, description } };
  const { type, ...grammar } = tool.format;
  return { type: 'custom', custom: { name, description, format: { type, grammar } } };
}

/** @param added the tools of input items. Of several with one name, the request's own counts, and otherwise the last */
export function chatToolsOf(
  tools: readonly z.infer<typeof Tool>[],
  added: readonly z.infer<typeof Tool>[],
): Record<'own' | 'added', PlacedTool[]> {
  const own = placed(tools, 'tools');
  const others = new Map(placed(added, 'input[].tools').map((tool) => [tool.name, tool]));
  for (const { name } of own) others.delete(name);
  return { own, added: [...others.values()] };
}

/** The tool as the model gets it. Null if a chat would refuse its fields, and empty for a built-in tool. */
function offeredAs({ tool }: PlacedTool): OfferedTool[] | null {
  const parsed = ChatTool.safeParse(tool);
  if (!parsed.success) return null;
  const { tools } = toolsOf({ tools: [parsed.data], tool_choice: 'none' }, []);
  const fits = ({ name, description, parameters }: OfferedTool): boolean =>
    ToolSpec.safeParse({ name, description: description ?? undefined, parameters: ifPossible(() => JSON.stringify(parameters)) }).success;
  return tools.every(fits) ? tools : null;
}

function validOf(tools: readonly PlacedTool[]): PlacedTool[] {
  const isUnenforceable = strictSchemaCheck();
  return tools.filter((tool) => offeredAs(tool)?.every(({ parameters, isStrict }) => !isStrict || !isUnenforceable(parameters)));
}

/**
 * The tools of input items belong to the history, so they cause no refusal. Those that are invalid are left out, and all of them if they
 * are too large together.
 */
export function withUsableTools(
  own: readonly PlacedTool[],
  added: readonly PlacedTool[],
  parse: (tools: readonly PlacedTool[]) => ChatRequest,
): { chat: ChatRequest; tools: readonly PlacedTool[] } {
  const tools = [...own, ...validOf(added)];
  if (tools.length > own.length) {
    try {
      return { chat: parse(tools), tools };
    } catch (error) {
      if (!(error instanceof GridError) || (error.code !== 'TOO_LARGE' && !/^tools\b/.test(error.path ?? ''))) throw error;
    }
  }
  return { chat: parse(own), tools: own };
}

/** The model sees the description of a namespace once, with its first tool. */
function placed(tools: readonly z.infer<typeof Tool>[], field: string): PlacedTool[] {
  return tools.flatMap((tool, at): PlacedTool[] => {
    const place = `${field}[${at}]`;
    if (tool.type === 'function' || tool.type === 'custom') return [{ place, name: tool.name, tool: chatToolOf(tool) }];
    if (tool.type !== 'namespace') return [{ place, tool }];
    return tool.tools.map((each, index) => {
      const name = qualified(each.name, tool.name);
      const description = [index === 0 ? tool.description : null, each.description]
        .filter((text) => text != null && text !== '')
        .join('\n\n');
      return { place: `${place}.tools[${index}]`, name, inNamespace: [name, tool.name], tool: chatToolOf({ ...each, name, description }) };
    });
  });
}

export function chatChoiceOf(choice: z.infer<typeof Choice> | null | undefined): unknown {
  const named = ({ type, name }: z.infer<typeof NamedTool>): object => ({ type, [type]: { name } });
  if (choice == null || typeof choice === 'string') return choice;
  if (choice.type !== 'allowed_tools') return named(choice);
  return { type: choice.type, allowed_tools: { mode: choice.mode, tools: choice.tools.map(named) } };
}
