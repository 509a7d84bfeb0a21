import type { ToolCall } from '#contract/inference/generation.ts';
import { isRecord, parseJson } from '#contract/json-value.ts';

import type { ArgumentSyntax, CallFormat } from './call-formats.ts';

/** Operations on the patterns of call-formats.ts. */

/** One way in which the calls of a reply can begin. */
export interface Opening {
  /** Exact text. It may contain `$name`. */
  readonly trigger: string;
  /** The pattern from the trigger to the end of the first call. */
  readonly rest: string;
}

export function callPatterns({ call }: CallFormat): string[] {
  return [call].flat().map((pattern) => pattern.replace('^', ''));
}

export function openingsOf({ open = '', call }: CallFormat): Opening[] {
  return [call].flat().map((pattern) => {
    const whole = open + pattern;
    const at = whole.includes('^') ? whole.indexOf('^') : whole.search(/[\s$]/);
    return { trigger: whole.slice(0, at), rest: whole.slice(at).replace('^', '') };
  });
}

export function withName(pattern: string, name: string): string {
  return pattern.replaceAll('$name', () => name);
}

/** Splits a pattern into literals, runs of whitespace and placeholders. */
export function partsOf(pattern: string): string[] {
  return pattern.split(/(\s+|\$(?:name|id|arguments|key|value))/).filter((part) => part !== '');
}

export function escapeRegExp(text: string): string {
  return text.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);
}

/** The source of a regular expression for any of these texts, the longest first. */
export function anyOf(texts: readonly string[]): string {
  return texts.length === 0
    ? '(?!)'
    : texts
        .toSorted((a, b) => b.length - a.length)
        .map(escapeRegExp)
        .join('|');
}

/** The source of a regular expression for a pattern. Each `$name` and `$key` becomes a group that matches `captured`. */
export function regExpOf(pattern: string, captured: string): string {
  return partsOf(pattern)
    .map((part) => {
      if (part === '$name' || part === '$key') return `(${captured})`;
      if (part === '$id') return String.raw`[\w-]+`;
      return part.trim() === '' ? String.raw`\s*` : escapeRegExp(part);
    })
    .join('');
}

/** The pattern of one parameter around its value. Whitespace next to a raw value is exact, because it could belong to the value. */
export interface ParameterTags {
  readonly head: string;
  readonly before: string;
  readonly after: string;
  readonly close: string;
  /** The whitespace after `close`. */
  readonly gap: string;
}

export function parameterTags(pattern: string): ParameterTags {
  const [, head = '', before = '', after = '', close = '', gap = ''] = /^(.*?)(\s*)\$value(\s*)(\S+)(\s*)$/s.exec(pattern) ?? [];
  return { head, before, after, close, gap };
}

/** The literal that follows the arguments of a call. */
export function argumentsEnd(format: CallFormat): string {
  const parts = partsOf(callPatterns(format)[0] ?? '');
  return parts[parts.indexOf('$arguments') + 1] ?? '';
}

/**
 * The texts that end a raw (unescaped) string. The string may contain its closing mark, so each text is that mark plus what follows it.
 * After a mark with the model family's usual whitespace, any tag ends the string, so that the grammar can still correct a wrong tag.
 */
export function rawStringEnds(format: CallFormat): string[] {
  const syntax = format.arguments;
  if (syntax?.type === 'bare-keys') return Array.from(',}]', (next) => syntax.quote + next);
  if (syntax?.type !== 'tags') return [];
  const { head, after, close, gap } = parameterTags(syntax.parameter);
  const tags = after === '' ? [] : [partsOf(head)[0] ?? '', argumentsEnd(format)];
  // As many whitespace characters as `patternGrammar` allows for the gap.
  const spaces = gap === '' ? [''] : spacesUpTo(gap.length + 1);
  return spaces.flatMap((space) => [`${after}${close}${space}<`, ...tags.map((tag) => close + space + tag)]);
}

function spacesUpTo(length: number): string[] {
  return length === 0 ? [''] : ['', ...spacesUpTo(length - 1).flatMap((rest) => [` ${rest}`, `\n${rest}`])];
}

/** Calls as the model would write them. */
export function writeCalls(format: CallFormat, calls: readonly Pick<ToolCall, 'name' | 'arguments'>[], parse = parseJson): string {
  const [pattern = ''] = callPatterns(format);
  const written = calls.map(({ name, arguments: json }, index) =>
    withName(pattern.replace('$id', String(index)), name).replace('$arguments', () => writeArguments(format.arguments, json, parse)),
  );
  return (format.open ?? '').replace('^', '') + written.join(format.separator ?? '\n') + (format.close ?? '');
}

/** Writes Python's keyword arguments or JSON. Calls in the other syntaxes are written by their models' chat templates. */
function writeArguments(syntax: ArgumentSyntax | undefined, json: string, parse: typeof parseJson): string {
  if (syntax?.type !== 'python') return json;
  return Object.entries(argumentsOf(json, parse))
    .map(([key, value]) => `${key}=${JSON.stringify(value)}`)
    .join(', ');
}

/** Clients send back calls that were cut off. Such text is kept as the value of one parameter, because templates need a mapping. */
export function argumentsOf(json: string, parse = parseJson): Record<string, unknown> {
  if (json.trim() === '') return {};
  const value = parse(json);
  if (value === undefined) return { arguments: json };
  return isRecord(value) ? value : { arguments: value };
}
