import { MAX_GRAMMAR, type ToolUse } from '../generation.ts';
import { CALL_ARGUMENTS, CALL_CLOSE, CALL_NAME, CALL_OPEN } from '../tool-text.ts';

import { Effort } from './effort.ts';
import { either, Gbnf, literal, TooLong } from './gbnf.ts';
import { AmbiguousSchema, SchemaWriter, UnsupportedSchema } from './json-schema.ts';
import type { ValueShape } from './value-shape.ts';

export interface AnswerShape {
  /** The schema that the completion's text must follow; undefined for any text. */
  readonly schema?: unknown;
  /** If true, a keyword that cannot be enforced is an error; otherwise it is ignored. */
  readonly isStrict?: boolean;
  readonly toolUse?: ToolUse | undefined;
  /** The parsed parameter schema of each tool. `toolUse` has them as text, which is slow to parse again if it is megabytes long. */
  readonly toolSchemas: readonly ToolSchema[];
  /** Called when `schema` is not strict and too ambiguous to enforce: only its type is enforced, and no engine may be given the rest. */
  readonly onAmbiguous?: () => void;
  /** Called with the index of a tool whose schema is not strict and not valid. Its arguments may then be any object. */
  readonly onInvalidTool?: (tool: number) => void;
  /** Called with `Gbnf.notes`. */
  readonly onNotes?: (notes: readonly string[]) => void;
}

export interface ToolSchema {
  readonly schema: unknown;
  readonly isStrict: boolean;
}

const CALL_MARKER = CALL_OPEN.trimEnd();

/** An unsupported schema, with its location in the request. */
export class UnsupportedAnswer extends Error {
  /** The index of the tool; null for the response format. */
  readonly tool: number | null;
  readonly at: string;

  constructor(tool: number | null, { at, message }: UnsupportedSchema) {
    super(message);
    this.tool = tool;
    this.at = at;
  }
}

/**
 * The grammar of a completion, or undefined if it is unconstrained. Tool calls have the format of contract/inference/tool-text.ts, with
 * arguments that follow their schemas. If calls are optional, the model writes text without the call marker, and then any calls.
 *
 * @throws UnsupportedAnswer
 */
export function answerGrammar(shape: AnswerShape): string | undefined {
  const effort = new Effort();
  try {
    return grammarOf(shape, new Gbnf(effort, MAX_GRAMMAR), false);
  } catch (error) {
    if (!(error instanceof TooLong)) throw error;
    // With hundreds of long schemas, enforce only the strict ones. The model still sees the others in its prompt.
    return grammarOf(shape, new Gbnf(effort), true);
  }
}

/**
 * Returns a function that tells whether a strict schema cannot be enforced. Its calls share the work budget of one request. Beyond that
 * budget it blames no single schema, and `answerGrammar` refuses them together.
 */
export function strictSchemaCheck(): (schema: unknown) => boolean {
  const gbnf = new Gbnf();
  return (schema) => {
    try {
      if (gbnf.effort.left >= 0) new SchemaWriter(gbnf, schema, true).write();
      return false;
    } catch (error) {
      if (!(error instanceof UnsupportedSchema)) throw error;
      return gbnf.effort.left >= 0;
    }
  };
}

/** @param isLoose if true, a schema that is not strict only requires JSON */
function grammarOf(
  { schema, isStrict = false, toolUse, toolSchemas, onAmbiguous, onInvalidTool, onNotes }: AnswerShape,
  gbnf: Gbnf,
  isLoose: boolean,
): string | undefined {
  const callable = toolUse === undefined || toolUse.choice === 'none' ? undefined : toolUse;
  if (schema === undefined && callable === undefined) return undefined;
  gbnf.define('root', '""');
  const json =
    schema === undefined ? undefined : writeSchemaRule(gbnf, isLoose && !isStrict ? true : schema, { tool: null, isStrict }, onAmbiguous);
  const parametersOf = (tool: number): string => {
    const { schema: parameters, isStrict: strict } = toolSchemas[tool] ?? { schema: true, isStrict: false };
    const anyObject = (): string => gbnf.once('any object', () => writeSchemaRule(gbnf, { type: 'object' }, { tool, isStrict: false }));
    if (isLoose && !strict) return anyObject();
    try {
      return writeSchemaRule(gbnf, parameters, { tool, isStrict: strict });
    } catch (error) {
      // Clients send the tools of their MCP servers unchecked with every request, so one of them must not fail the request.
      if (strict || !(error instanceof UnsupportedAnswer) || gbnf.effort.left < 0) throw error;
      onInvalidTool?.(tool);
      return anyObject();
    }
  };
  gbnf.define('root', callable === undefined ? (json ?? '""') : callsIn(gbnf, callable, json, parametersOf));
  if (isLoose) gbnf.notes.add('unenforced=schema');
  // Some models write string arguments without quotes. A string with a pattern or length bounds then cannot contain the first character of
  // the marker that ends it.
  const isLimited = (shape: ValueShape): boolean =>
    shape.type === 'string' && (shape.automaton !== undefined || Number.isFinite(shape.max) || (shape.min ?? 0) > 0);
  if (callable?.tools.some(({ strict }) => strict) && [...gbnf.shapes.values()].some(isLimited)) gbnf.notes.add('narrowed=strict');
  onNotes?.([...gbnf.notes]);
  return gbnf.toString();
}

function writeSchemaRule(
  gbnf: Gbnf,
  schema: unknown,
  { tool, isStrict }: { tool: number | null; isStrict: boolean },
  onAmbiguous?: () => void,
): string {
  const writer = new SchemaWriter(gbnf, schema, isStrict);
  try {
    return writer.write();
  } catch (error) {
    if (error instanceof AmbiguousSchema && !isStrict) {
      onAmbiguous?.();
      return writer.writeTypeOnly();
    }
    throw error instanceof UnsupportedSchema ? new UnsupportedAnswer(tool, error) : error;
  }
}

function callsIn(
  gbnf: Gbnf,
  { tools, choice, parallel }: ToolUse,
  json: string | undefined,
  parametersOf: (tool: number) => string,
): string {
  const bodies = tools.flatMap((tool, index) => {
    if (typeof choice === 'object' && tool.name !== choice.name) return [];
    const name = literal(CALL_NAME + JSON.stringify(tool.name) + CALL_ARGUMENTS);
    return gbnf.rule('call', `${name} ${parametersOf(index)} ${literal(CALL_CLOSE)}`);
  });
  const body = gbnf.rule('calls', either(bodies));
  // A named function gets exactly one call; otherwise a weak model would repeat it until the token limit.
  const more = parallel && typeof choice === 'string' ? ` (${literal(`\n${CALL_OPEN}`)} ${body})*` : '';
  const rest = gbnf.rule('rest', `${literal(CALL_OPEN.slice(CALL_MARKER.length))} ${body}${more}`);
  const calls = `${literal(CALL_MARKER)} ${rest}`;
  if (choice !== 'auto') return calls;
  return json === undefined ? textThenCalls(gbnf, rest) : `${json} | ${calls}`;
}

/** Text without the call marker, followed by calls or the end. There is one rule for each matched prefix of the marker. */
function textThenCalls(gbnf: Gbnf, rest: string): string {
  const states = Array.from(CALL_MARKER, () => gbnf.reserve('text'));
  const [start = '', afterFirstCharacter = ''] = states;
  for (const [seen, letter] of Array.from(CALL_MARKER).entries()) {
    const next = states[seen + 1] ?? rest;
    const restartMarker = seen === 0 ? '' : ` | "<" ${afterFirstCharacter}`;
    const others = letter === '<' ? '[^<]' : `[^${letter}<]`;
    gbnf.define(states[seen] ?? '', `${literal(letter)} ${next}${restartMarker} | ${others} ${start} | ""`);
  }
  return start;
}
