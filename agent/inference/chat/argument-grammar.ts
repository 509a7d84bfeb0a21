import { either, type Gbnf, literal } from '#contract/inference/grammar/gbnf.ts';
import { literalTree } from '#contract/inference/grammar/literal-tree.ts';
import { textRule } from '#contract/inference/grammar/text-rule.ts';
import type { Container, Scalar } from '#contract/inference/grammar/value-shape.ts';

import type { ArgumentSyntax } from './call-formats.ts';
import { parameterTags, partsOf } from './call-patterns.ts';
import { type JsonType, typeOf, type TypesOf } from './parameter-reader.ts';
import { textThen } from './text-until.ts';

/** Rewrites the JSON grammar of a tool's schema for the families that do not write their arguments as JSON. */

/** A key that the schema does not name: letters of the common scripts, and no character that a family uses as punctuation. */
const KEY_CHARACTERS = String.raw`A-Za-z0-9\u00C0-\u167F\u1E00-\u1FFF\u3040-\uD7FF_.$@/#-`;
const ANY_KEY = `[${KEY_CHARACTERS}] [ ${KEY_CHARACTERS}]{0,99}`;
const PYTHON_WORDS: Readonly<Record<string, string>> = { true: 'True', false: 'False', null: 'None' };
const PYTHON_STRING = String.raw`"'" ([^'\\] | "\\" ['"\\nrt])* "'"`;
const ALL_TYPES: ReadonlySet<JsonType> = new Set(['string', 'number', 'boolean', 'null', 'object', 'array']);

/** The grammar for a pattern. `filled` gives the grammar of each placeholder but `$id`. */
export function patternGrammar(pattern: string, filled: Readonly<Record<string, string>> = {}): string {
  const parts = partsOf(pattern).map((part) => {
    if (part === '$id') return '[A-Za-z0-9_-]{1,40}';
    if (part === ' ') return '" "?';
    return part.trim() === '' ? String.raw`[ \n]{0,${part.length + 1}}` : part.startsWith('$') ? filled[part] : literal(part);
  });
  return parts.join(' ') || '""';
}

/** One alternative of a JSON rule. */
interface Leaf {
  readonly rule: string;
  readonly shape: Container | Scalar;
}

function leavesOf(gbnf: Gbnf, rule: string, seen = new Set<string>()): Leaf[] {
  const shape = gbnf.shapes.get(rule);
  if (shape === undefined || seen.has(rule)) return [];
  seen.add(rule);
  return shape.type === 'union' ? shape.branches.flatMap((branch) => leavesOf(gbnf, branch, seen)) : [{ rule, shape }];
}

function objectsOf(gbnf: Gbnf, rule: string): Container[] {
  return leavesOf(gbnf, rule).flatMap(({ shape }) => (shape.type === 'object' ? [shape] : []));
}

/** @param rule the JSON rule of a tool's parameters */
export function parameterTypes(gbnf: Gbnf, rule: string): TypesOf {
  const typesIn = (value: string): JsonType[] =>
    leavesOf(gbnf, value).flatMap(({ shape }) =>
      shape.type === 'literal' ? (shape.values ?? []).map((json) => typeOf(JSON.parse(json))) : [shape.type],
    );
  const objects = objectsOf(gbnf, rule);
  const named = new Map<string, Set<JsonType>>();
  for (const { name, rule: value } of objects.flatMap(({ members }) => members))
    named.set(name, new Set([...(named.get(name) ?? []), ...typesIn(value)]));
  const others = new Set(objects.flatMap(({ other }) => (other === undefined ? [] : typesIn(other))));
  return (key) => named.get(key) ?? (others.size > 0 ? others : ALL_TYPES);
}

export class ArgumentGrammar {
  readonly #gbnf: Gbnf;
  readonly #isStrict: boolean;
  readonly #rewritten = new Map<string, string>();

  /** @param isStrict the limits of raw strings are enforced too */
  constructor(gbnf: Gbnf, isStrict: boolean) {
    this.#gbnf = gbnf;
    this.#isStrict = isStrict;
  }

  /** @param rule the JSON rule of a tool's parameters */
  write(syntax: ArgumentSyntax | undefined, rule: string): string {
    if (syntax === undefined) return rule;
    if (syntax.type === 'bare-keys') return this.#bareKeys(rule, syntax.quote);
    const lists = objectsOf(this.#gbnf, rule).map((object) =>
      syntax.type === 'python'
        ? this.#members(object, '"," " "?', (key, value) => `${key} "=" ${this.#pythonValue(value)}`)
        : this.#members(object, '', (key, value) => this.#tagged(syntax.parameter, key, value)),
    );
    return this.#gbnf.rule('parameters', either(lists.length === 0 ? ['""'] : lists));
  }

  /** Required members come in their order. Optional ones may come anywhere, because models of these families reorder them. */
  #members({ members, other }: Container, separator: string, write: (key: string, value: string) => string): string {
    const gbnf = this.#gbnf;
    const ruleOf = ({ name, rule }: Container['members'][number]): string => gbnf.rule('member', write(literal(name), rule));
    const required = members.filter(({ isRequired }) => isRequired).map(ruleOf);
    const optional = members.filter(({ isRequired }) => !isRequired).map(ruleOf);
    const many = other === undefined ? `{0,${Math.min(optional.length, 200)}}` : '*';
    if (other !== undefined) optional.push(gbnf.rule('member', write(ANY_KEY, other)));
    if (optional.length === 0) return required.join(` ${separator} `) || '""';
    const any = gbnf.rule('optional', either(optional));
    const more = gbnf.rule('more', `(${separator} ${any})${many}`);
    if (required.length === 0) return `(${any} ${more})?`;
    return `(${any} ${separator})${many} ${required.map((member) => `${member} ${more}`).join(` ${separator} `)}`;
  }

  #tagged(pattern: string, key: string, rule: string): string {
    const { head, before, after, close, gap } = parameterTags(pattern);
    const end = literal(after + close);
    const values = leavesOf(this.#gbnf, rule).map(({ rule: json, shape }) => {
      if (shape.type === 'string') return this.#rawString(shape, after, close);
      if (shape.type !== 'literal') return `${json} ${end}`;
      return `${literalTree((shape.values ?? []).flatMap(rawSpellings)).body} ${end}`;
    });
    return `${patternGrammar(head, { $key: key })} ${literal(before)} ${either(values)} ${patternGrammar(gap)}`;
  }

  /** A string without escapes, and the mark that ends it. With limits it contains no `<`, so that it cannot contain the mark. */
  #rawString({ automaton, min = 0, max = Infinity }: Scalar, after: string, close: string): string {
    const gbnf = this.#gbnf;
    const end = literal(after + close);
    if (!this.#isStrict || (automaton === undefined && min === 0 && max === Infinity)) return textThen(gbnf, close);
    if (automaton !== undefined) return `${textRule(gbnf, automaton, '<')} ${end}`;
    if (max === Infinity) return String.raw`[^<\n] [^<]{${min - 1}} ${textThen(gbnf, close)}`;
    return `${gbnf.repeated('[^<]', min, max)} ${end}`;
  }

  #pythonValue(rule: string): string {
    const spellings = leavesOf(this.#gbnf, rule).flatMap(({ shape }) => {
      if (shape.type === 'string') return this.#isStrict && isLimited(shape) ? [] : [PYTHON_STRING];
      const words = shape.type === 'literal' ? (shape.values ?? []).flatMap(pythonSpellings) : [];
      return words.length === 0 ? [] : [literalTree(words).body];
    });
    return either([rule, ...spellings]);
  }

  #bareKeys(rule: string, quote: string): string {
    const known = this.#rewritten.get(rule);
    if (known !== undefined) return known;
    const name = this.#gbnf.reserve('value');
    this.#rewritten.set(rule, name);
    const value = (inner: string): string => this.#bareKeys(inner, quote);
    const branches = leavesOf(this.#gbnf, rule).map(({ rule: json, shape }) => {
      if (shape.type === 'string') return `${literal(quote)} ${this.#rawString(shape, '', quote)}`;
      if (shape.type === 'literal') return literalTree((shape.values ?? []).map((text) => withBareKeys(JSON.parse(text), quote))).body;
      if (shape.type === 'array') return arrayGrammar(this.#gbnf, shape, value);
      if (shape.type !== 'object') return json;
      const members = shape.members.toSorted((a, b) => (a.name.toLowerCase() < b.name.toLowerCase() ? -1 : 1));
      return `"{" ${this.#members({ ...shape, members }, '"," " "?', (key, inner) => `${key} ":" " "? ${value(inner)}`)} "}"`;
    });
    return this.#gbnf.define(name, either(branches));
  }
}

function isLimited({ automaton, min = 0, max = Infinity }: Scalar): boolean {
  return automaton !== undefined || min > 0 || max < Infinity;
}

function arrayGrammar(gbnf: Gbnf, { members, other, min = 0, max = Infinity }: Container, value: (rule: string) => string): string {
  const first = members.map(({ rule }) => value(rule)).join(' "," " "? ');
  if (other === undefined) return `"[" ${first} "]"`;
  const given = Math.max(1, members.length);
  const more = gbnf.repeated(`("," " "? ${value(other)})`, Math.max(0, min - given), max - given);
  return `"[" (${first || value(other)} ${more})${first === '' && min === 0 ? '?' : ''} "]"`;
}

function rawSpellings(json: string): string[] {
  if (json.startsWith('"')) return [JSON.parse(json) as string];
  return Object.hasOwn(PYTHON_WORDS, json) ? [json, PYTHON_WORDS[json] ?? json] : [json];
}

function pythonSpellings(json: string): string[] {
  if (Object.hasOwn(PYTHON_WORDS, json)) return [PYTHON_WORDS[json] ?? json];
  return /^"[^'\\]*"$/.test(json) ? [`'${json.slice(1, -1)}'`] : [];
}

function withBareKeys(value: unknown, quote: string): string {
  if (typeof value === 'string') return quote + value + quote;
  if (Array.isArray(value)) return `[${value.map((item) => withBareKeys(item, quote)).join(',')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  return `{${Object.entries(value)
    .map(([key, item]) => `${key}:${withBareKeys(item, quote)}`)
    .join(',')}}`;
}
