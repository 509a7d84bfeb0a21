import { parseExactJson } from '#contract/inference/exact-json.ts';
import { type GenerationRequest, MAX_GRAMMAR, type ToolUse } from '#contract/inference/generation.ts';
import { Effort, TooComplex } from '#contract/inference/grammar/effort.ts';
import { either, Gbnf, literal, TooLong } from '#contract/inference/grammar/gbnf.ts';
import { AmbiguousSchema, SchemaWriter, UnsupportedSchema } from '#contract/inference/grammar/json-schema.ts';

import type { ReasoningState } from '../reasoning.ts';
import { ArgumentGrammar, parameterTypes, patternGrammar } from './argument-grammar.ts';
import { type CallFormat, HERMES } from './call-formats.ts';
import { callPatterns, openingsOf, withName } from './call-patterns.ts';
import { OutputSyntax } from './output-reader.ts';
import { framingOf, type ReasoningFormat } from './reasoning-formats.ts';
import { textThen, textUntil } from './text-until.ts';

/** Builds the grammar and the parser for a whole reply, reasoning included, in the syntax of the model's family. */

export interface OutputRequest extends Pick<GenerationRequest, 'toolUse' | 'grammar' | 'jsonSchema'> {
  readonly calls: CallFormat;
  readonly reasoning: ReasoningFormat | undefined;
  readonly place: ReasoningState;
}

export interface OutputConstraint {
  /** Undefined: the reply may be any text. */
  readonly grammar: string | undefined;
  readonly syntax: OutputSyntax;
}

/** The limit on the work of compiling schemas. It exceeds the gateway's limit, because the rules are also rewritten here. */
const MAX_EFFORT = 60_000;
const SPACE = String.raw`[ \n]{0,3}`;

/** @throws UnsupportedSchema, TooComplex for strict schemas that the gateway should have refused */
export function outputOf(request: OutputRequest): OutputConstraint {
  const { toolUse, reasoning, grammar } = request;
  if (toolUse === undefined || toolUse.choice === 'none')
    return {
      grammar: grammar === undefined ? undefined : withReasoning(grammar, request),
      syntax: new OutputSyntax(reasoning, [], new Map()),
    };
  try {
    return withTools(new Gbnf(new Effort(MAX_EFFORT), 2 * MAX_GRAMMAR), request, toolUse, false);
  } catch (error) {
    if (!(error instanceof TooLong || error instanceof TooComplex || error instanceof UnsupportedSchema)) throw error;
    return withTools(new Gbnf(new Effort(MAX_EFFORT)), request, toolUse, true);
  }
}

/** Puts the reasoning and the framing marks around a required answer. */
function replyRule(gbnf: Gbnf, answer: string, { reasoning, place }: OutputRequest): string {
  if (reasoning === undefined) return answer;
  const marks = framingOf(reasoning).map(literal);
  const framing = marks.length === 0 ? '' : gbnf.rule('framing', `${either(marks)}{0,3}`);
  const rest = `${textThen(gbnf, reasoning.close)} ${SPACE}`;
  const before = { open: rest, free: `(${SPACE} ${literal(reasoning.open)} ${rest})?`, closed: '' }[place];
  return `${before} ${framing} ${answer} ${framing}`;
}

/** Matches a rule name (captured), or a part of a grammar whose words are not rule names. */
const GBNF_WORD = /"(?:[^"\\]|\\.)*"|\[(?:[^\]\\]|\\.)*\]|\{[^}]*\}|<[^>\s]*>|#.*|([\w-]+)/g;

function withReasoning(grammar: string, request: OutputRequest): string {
  const gbnf = new Gbnf();
  const root = replyRule(gbnf, 'answer-root', request);
  if (root.trim() === 'answer-root') return grammar;
  gbnf.define('root', root);
  return gbnf.toString() + grammar.replaceAll(GBNF_WORD, (part, name?: string) => (name === undefined ? part : `answer-${name}`));
}

function schemaRule(gbnf: Gbnf, schema: unknown): string {
  const writer = new SchemaWriter(gbnf, schema, false);
  try {
    return writer.write();
  } catch (error) {
    if (error instanceof AmbiguousSchema) return writer.writeTypeOnly();
    throw error;
  }
}

interface Tool {
  readonly name: string;
  readonly isStrict: boolean;
  /** The JSON rule of its parameters. */
  readonly rule: string;
}

/** @param isLoose only strict tools are held to their schemas, because all together are too large */
function withTools(gbnf: Gbnf, request: OutputRequest, toolUse: ToolUse, isLoose: boolean): OutputConstraint {
  const { tools: given, choice, parallel } = toolUse;
  const { calls: format, reasoning, jsonSchema, place } = request;
  gbnf.define('root', '""');
  const tools = given
    .filter(({ name }) => typeof choice === 'string' || name === choice.name)
    .map(({ name, parameters, strict: isStrict = false }): Tool => {
      const schema = parseExactJson(parameters);
      try {
        return { name, isStrict, rule: schemaRule(gbnf, isLoose && !isStrict ? typesOnly(schema) : schema) };
      } catch (error) {
        // One invalid schema does not loosen those of the other tools.
        if (isStrict || !(error instanceof UnsupportedSchema)) throw error;
        return { name, isStrict, rule: schemaRule(gbnf, typesOnly(schema)) };
      }
    });
  const allowsFreeText = choice === 'auto' && jsonSchema === undefined;
  // The gateway treats `<tool_call>` (the Hermes format) in any reply as a call, so the grammar requires a valid call after it.
  const hasHermesTrigger = openingsOf(format).some(({ trigger }) => trigger === openingsOf(HERMES)[0]?.trigger);
  const formats = allowsFreeText && !hasHermesTrigger ? [format, HERMES] : [format];
  // A model that does not know when to stop would call a named tool until its last token.
  const isParallel = parallel && typeof choice === 'string';
  const triggers = new Map(formats.flatMap((each) => triggersOf(gbnf, each, tools, isParallel)));
  if (allowsFreeText) {
    const text = textUntil(gbnf, triggers, true);
    // No other trigger starts a call within the reasoning, and the reply may end there.
    const early = Array.from(triggers).filter(([trigger]) => trigger === format.endsReasoning);
    const reasoningRule = reasoning === undefined ? text : textUntil(gbnf, new Map([[reasoning.close, text], ...early]), true);
    const optional = reasoning === undefined ? text : `${text} | ${SPACE} ${literal(reasoning.open)} ${reasoningRule}`;
    gbnf.define('root', place === 'open' ? reasoningRule : optional);
  } else {
    const answers = Array.from(triggers, ([trigger, rest]) => `" "? ${literal(trigger)} ${rest}`);
    if (choice === 'auto' && jsonSchema !== undefined) answers.push(schemaRule(gbnf, parseExactJson(jsonSchema)));
    gbnf.define('root', replyRule(gbnf, gbnf.rule('answer', either(answers)), request));
  }
  const types = new Map(tools.map(({ name, rule }) => [name, parameterTypes(gbnf, rule)]));
  const endsReasoning = allowsFreeText ? format.endsReasoning : undefined;
  return { grammar: gbnf.toString(), syntax: new OutputSyntax(reasoning, formats, types, endsReasoning) };
}

/** Maps each trigger, the text with which a tool call begins, to the grammar rule for the rest of the reply. */
function triggersOf(gbnf: Gbnf, format: CallFormat, tools: readonly Tool[], isParallel: boolean): [string, string][] {
  const writers = [false, true].map((isStrict) => new ArgumentGrammar(gbnf, format, isStrict));
  const callers = tools.map(({ name, isStrict, rule }) => {
    const filled = { $name: literal(name), $arguments: writers[Number(isStrict)]?.write(rule) ?? rule };
    // Spaces are optional in a pattern, but the parser cannot tell a name from a word that follows it directly.
    const spaced = { ...filled, $name: literal(`${name} `) };
    return { name, write: (pattern: string): string => patternGrammar(pattern, /\$name \w/.test(pattern) ? spaced : filled) };
  });
  const { separator, close = '' } = format;
  const later = (): string =>
    gbnf.rule('call', either(callPatterns(format).flatMap((pattern) => callers.map(({ write }) => write(pattern)))));
  const more = isParallel && separator !== undefined ? `(${patternGrammar(separator)} ${later()})*` : '';
  // Some families end their last call with a line break. If that could only be a separator, it would force another call.
  const end = gbnf.rule('end', `${more} ${patternGrammar(close)} ${SPACE}`);
  const firsts = openingsOf(format).flatMap(({ trigger, rest }) =>
    callers.map(({ name, write }) => ({ trigger: withName(trigger, name), rest: write(rest) })),
  );
  return Array.from(
    Map.groupBy(firsts, ({ trigger }) => trigger),
    ([trigger, forms]) => [trigger, gbnf.rule('calls', `${either(forms.map(({ rest }) => rest))} ${end}`)],
  );
}

/** Keeps the names and types of the parameters, which the parser needs for raw values. */
function typesOnly(schema: unknown): unknown {
  const { properties } = (schema ?? {}) as { readonly properties?: Record<string, { readonly type?: unknown } | null> | null };
  const isText = (type: unknown): boolean => type === 'string';
  const texts = Object.entries(properties ?? {}).map(([key, value]) => [key, isText(value?.type) ? { type: 'string' } : true]);
  return { type: 'object', properties: Object.fromEntries(texts) as unknown };
}
