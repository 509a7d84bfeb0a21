import { parseExactJson } from '#contract/inference/exact-json.ts';
import { either, type Gbnf, literal } from '#contract/inference/grammar/gbnf.ts';
import { literalTree } from '#contract/inference/grammar/literal-tree.ts';
import { MAX_PARSE_PATHS } from '#contract/inference/grammar/parse-paths.ts';
import { textRule } from '#contract/inference/grammar/text-rule.ts';
import { ANY_ESCAPE } from '#contract/inference/grammar/unicode-escapes.ts';
import type { Container, Scalar } from '#contract/inference/grammar/value-shape.ts';
import { isRecord } from '#contract/json-value.ts';

import type { CallFormat } from './call-formats.ts';
import { parameterTags, partsOf, rawStringEnds } from './call-patterns.ts';
import { inAnyOrder, requiredInOrder } from './member-order.ts';
import { type JsonType, typeOf, type TypesOf } from './parameter-reader.ts';
import { textThen, textWithout } from './text-until.ts';

/** Rewrites the JSON grammar of a tool's schema: in the model family's syntax, and with the members in the order that the model chooses. */

/** A key that the schema does not name: letters of the common scripts, and no character that a family uses as punctuation. */
const KEY_CHARACTERS = String.raw`A-Za-z0-9\u00C0-\u167F\u1E00-\u1FFF\u3040-\uD7FF_.$@/#-`;
/** A key has at most 100 characters, and does not start with a space. */
const ANY_KEY = `[${KEY_CHARACTERS}] [ ${KEY_CHARACTERS}]{0,99}`;
const PYTHON_WORDS: Readonly<Record<string, string>> = { true: 'True', false: 'False', null: 'None' };
const PYTHON_STRING = String.raw`"'" ([^'\\] | "\\" (['"\\bfnrt] | ${ANY_ESCAPE}))* "'"`;
const COMMA = '"," " "?';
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

/** The grammars of an object's keys. */
interface Keys {
  named(name: string): string;
  other(object: Container): string;
}
const BARE_KEYS: Keys = { named: literal, other: () => ANY_KEY };
const JSON_KEYS: Keys = { named: (name) => literal(JSON.stringify(name)), other: ({ otherName = '' }) => otherName };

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
  const rulesAt = (rules: readonly string[], key: string): string[] => {
    const containers = rules.flatMap((each) => leavesOf(gbnf, each)).flatMap(({ shape }) => ('members' in shape ? [shape] : []));
    const named = containers.flatMap(({ members }) => members.filter(({ name }) => name === key).map((member) => member.rule));
    return [...new Set(named.length > 0 ? named : containers.flatMap(({ other }) => other ?? []))];
  };
  return (...path) => {
    const types = path.reduce(rulesAt, [rule]).flatMap(typesIn);
    return types.length > 0 ? new Set(types) : ALL_TYPES;
  };
}

/**
 * Whether the members of these alternatives may come in any order. Several objects or arrays are told apart by their first members, and
 * could otherwise all match at once, at every level of nesting. The engine also follows one parse path per member that may come next.
 */
function mayReorder(leaves: readonly Leaf[]): boolean {
  const containers = leaves.flatMap(({ shape }) => ('members' in shape ? [shape] : []));
  const hasOnePerType = new Set(containers.map(({ type }) => type)).size === containers.length;
  return hasOnePerType && containers.every(({ members }) => members.length <= MAX_PARSE_PATHS);
}

export class ArgumentGrammar {
  readonly #gbnf: Gbnf;
  readonly #format: CallFormat;
  readonly #isStrict: boolean;
  readonly #rewritten = new Map<string, string>();

  /** @param isStrict the limits of raw strings are enforced too */
  constructor(gbnf: Gbnf, format: CallFormat, isStrict: boolean) {
    this.#gbnf = gbnf;
    this.#format = format;
    this.#isStrict = isStrict;
  }

  /** @param rule the JSON rule of a tool's parameters */
  write(rule: string): string {
    const syntax = this.#format.arguments;
    const reorders = mayReorder(leavesOf(this.#gbnf, rule));
    if (syntax === undefined) return this.#json(rule, reorders);
    if (syntax.type === 'bare-keys') return this.#bareKeys(rule, syntax.quote, reorders);
    if (syntax.type === 'elements') return this.#elements(rule, syntax.prefix, reorders, true);
    const lists = objectsOf(this.#gbnf, rule).map((object) =>
      syntax.type === 'python'
        ? this.#members(object, COMMA, reorders, (key, value) => `${key} "=" ${this.#pythonValue(value, reorders)}`)
        : this.#members(object, '', reorders, (key, value) => this.#tagged(syntax.parameter, key, value, reorders)),
    );
    return this.#gbnf.rule('parameters', either(lists.length === 0 ? ['""'] : lists));
  }

  /** @param write gets the grammar of a key and the JSON rule of its value */
  #members(
    object: Container,
    separator: string,
    reorders: boolean,
    write: (key: string, value: string) => string,
    keys = BARE_KEYS,
  ): string {
    const gbnf = this.#gbnf;
    const { members, other } = object;
    const ruleOf = ({ name, rule }: Container['members'][number]): string => gbnf.rule('member', write(keys.named(name), rule));
    const rules = {
      required: members.filter(({ isRequired }) => isRequired).map(ruleOf),
      optional: members.filter(({ isRequired }) => !isRequired).map(ruleOf),
      other: other === undefined ? undefined : gbnf.rule('member', write(keys.other(object), other)),
    };
    return (reorders ? inAnyOrder : requiredInOrder)(gbnf, rules, separator);
  }

  /** Builds a rule once. Its name is known while `write` runs, because a schema may refer to itself. */
  #defineOnce(key: string, write: () => string): string {
    const known = this.#rewritten.get(key);
    if (known !== undefined) return known;
    const name = this.#gbnf.reserve('value');
    this.#rewritten.set(key, name);
    return this.#gbnf.define(name, write());
  }

  #json(rule: string, reorders: boolean): string {
    const leaves = reorders ? leavesOf(this.#gbnf, rule) : [];
    if (!leaves.some(({ shape }) => 'members' in shape) || !mayReorder(leaves)) return rule;
    const value = (inner: string): string => this.#json(inner, true);
    const rewrite = ({ rule: json, shape }: Leaf): string => {
      if (shape.type === 'array') return arrayGrammar(this.#gbnf, shape, value);
      // An object without named members has no order, and its rule has the limit on their number.
      if (shape.type !== 'object' || shape.members.length === 0) return json;
      return `"{" ${this.#members(shape, COMMA, true, (key, inner) => `${key} ":" " "? ${value(inner)}`, JSON_KEYS)} "}"`;
    };
    return this.#defineOnce(rule, () => either(leaves.map(rewrite)));
  }

  #tagged(pattern: string, key: string, rule: string, reorders: boolean): string {
    const { head, before, after, close, gap } = parameterTags(pattern);
    const end = literal(after + close);
    const leaves = leavesOf(this.#gbnf, rule);
    const reordersValue = reorders && mayReorder(leaves);
    const values = leaves.map(({ rule: json, shape }) => {
      if (shape.type === 'string') return this.#rawString(shape, after, close);
      if (shape.type !== 'literal') return `${this.#json(json, reordersValue)} ${end}`;
      return `${literalTree((shape.values ?? []).flatMap(rawSpellings)).body} ${end}`;
    });
    return `${patternGrammar(head, { $key: key })} ${literal(before)} ${either(values)} ${patternGrammar(gap)}`;
  }

  /** A string without escapes, and the mark that ends it. With limits it contains no `<`, so that it cannot contain the mark. */
  #rawString(shape: Scalar, after: string, close: string): string {
    const { automaton, min = 0, max = Infinity } = shape;
    const gbnf = this.#gbnf;
    const end = literal(after + close);
    if (!this.#isStrict || !isLimited(shape)) return `${textWithout(gbnf, rawStringEnds(this.#format))} ${literal(close)}`;
    if (automaton !== undefined) return `${textRule(gbnf, automaton, '<')} ${end}`;
    if (max === Infinity)
      return String.raw`([^<\n] | "<" [^</|]) ${gbnf.repeated('([^<] | "<" [^</|])', min - 1, min - 1)} ${textThen(gbnf, close)}`;
    return `${gbnf.repeated('[^<]', min, max)} ${end}`;
  }

  #pythonValue(rule: string, reorders: boolean): string {
    const spellings = leavesOf(this.#gbnf, rule).flatMap(({ shape }) => {
      if (shape.type === 'string') return this.#isStrict && isLimited(shape) ? [] : [PYTHON_STRING];
      const words = shape.type === 'literal' ? (shape.values ?? []).flatMap(pythonSpellings) : [];
      return words.length === 0 ? [] : [literalTree(words).body];
    });
    return either([this.#json(rule, reorders), ...spellings]);
  }

  /** The content of an element. That of a call can only be an object. */
  #elements(rule: string, prefix: string, parentReorders: boolean, isCall = false): string {
    const gbnf = this.#gbnf;
    const leaves = leavesOf(gbnf, rule).filter(({ shape }) => !isCall || shape.type === 'object');
    const reorders = parentReorders && mayReorder(leaves);
    const element = (key: string, inner: string): string =>
      `${literal(`${prefix}<`)} ${key} ">" ${this.#elements(inner, prefix, reorders)} ${literal(`${prefix}</`)} ${key} ">"`;
    const rewrite = ({ rule: json, shape }: Leaf): string => {
      if (shape.type === 'object') return this.#members(shape, '', reorders, element);
      if (shape.type === 'array') return itemsGrammar(gbnf, shape, (inner) => element('"item"', inner), '');
      if (shape.type === 'literal') return literalTree((shape.values ?? []).flatMap(rawSpellings)).body;
      if (shape.type !== 'string') return json;
      const { automaton, min = 0, max = Infinity }: Partial<Scalar> = this.#isStrict ? shape : {};
      if (automaton !== undefined) return textRule(gbnf, automaton, '<');
      return max < Infinity
        ? gbnf.repeated('[^<]', min, max)
        : `${min > 0 ? gbnf.repeated(String.raw`[^\]]`, min, min) : ''} ${textWithout(gbnf, [prefix])}`;
    };
    return this.#defineOnce(`${rule} ${reorders} ${isCall}`, () => (leaves.length === 0 ? '""' : either(leaves.map(rewrite))));
  }

  #bareKeys(rule: string, quote: string, parentReorders: boolean): string {
    const leaves = leavesOf(this.#gbnf, rule);
    const reorders = parentReorders && mayReorder(leaves);
    const value = (inner: string): string => this.#bareKeys(inner, quote, reorders);
    const rewrite = ({ rule: json, shape }: Leaf): string => {
      if (shape.type === 'string') return `${literal(quote)} ${this.#rawString(shape, '', quote)}`;
      if (shape.type === 'literal') return literalTree((shape.values ?? []).map((text) => withBareKeys(parseExactJson(text), quote))).body;
      if (shape.type === 'array') return arrayGrammar(this.#gbnf, shape, value);
      if (shape.type !== 'object') return json;
      const members = shape.members.toSorted((a, b) => (a.name.toLowerCase() < b.name.toLowerCase() ? -1 : 1));
      return `"{" ${this.#members({ ...shape, members }, COMMA, reorders, (key, inner) => `${key} ":" " "? ${value(inner)}`)} "}"`;
    };
    return this.#defineOnce(`${rule} ${reorders}`, () => either(leaves.map(rewrite)));
  }
}

function isLimited({ automaton, min = 0, max = Infinity }: Scalar): boolean {
  return automaton !== undefined || min > 0 || max < Infinity;
}

function arrayGrammar(gbnf: Gbnf, array: Container, value: (rule: string) => string): string {
  return `"[" ${itemsGrammar(gbnf, array, value, COMMA)} "]"`;
}

function itemsGrammar(gbnf: Gbnf, array: Container, value: (rule: string) => string, separator: string): string {
  const { members, other, min = 0, max = Infinity } = array;
  const first = members.map(({ rule }) => value(rule)).join(` ${separator} `);
  if (other === undefined) return first;
  const given = Math.max(1, members.length);
  const more = gbnf.repeated(`(${separator} ${value(other)})`, Math.max(0, min - given), max - given);
  return `(${first || value(other)} ${more})${first === '' && min === 0 ? '?' : ''}`;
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
  if (!isRecord(value)) return JSON.stringify(value);
  return `{${Object.entries(value)
    .map(([key, item]) => `${key}:${withBareKeys(item, quote)}`)
    .join(',')}}`;
}
