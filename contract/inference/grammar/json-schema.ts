import { isRecord } from '../../json-value.ts';
import { combined, jsonOf, numberOf, type Schema } from './combined-schema.ts';
import { TooComplex } from './effort.ts';
import { CHARACTERS_IN_STEP, either, Gbnf, literal, NAMES_IN_STEP } from './gbnf.ts';
import { literalTree } from './literal-tree.ts';
import { anyNumber, numberRule } from './number-schema.ts';
import { hasBoundedPaths, MAX_PARSE_PATHS } from './parse-paths.ts';
import { limitedText } from './text-schema.ts';
import { ANY_ESCAPE, withEscapes } from './unicode-escapes.ts';
import type { Scalar, ValueShape } from './value-shape.ts';

/**
 * Translates a JSON Schema into a grammar. The grammar can write exactly the values that the schema accepts, except for the
 * keywords that `Gbnf.notes` names. Members follow the order of `properties`, and spaces appear only after a colon or comma.
 *
 * In strict mode, a keyword that cannot be enforced is an error that names it. Otherwise that keyword is skipped, and it is up to the
 * model, which sees the whole schema, to follow it.
 */

export class UnsupportedSchema extends Error {
  /** The path in the schema, such as `properties.age.minimum`. */
  readonly at: string;

  constructor(at: string, message: string) {
    super(message);
    this.at = at;
  }
}

/** A schema whose grammar could take too long for a token; see `parse-paths.ts`. It is thrown whether or not the schema is strict. */
export class AmbiguousSchema extends UnsupportedSchema {
  constructor() {
    super(
      '',
      `more than ${MAX_PARSE_PATHS} of its alternatives could match a completion at the same time. Start each branch of an 'anyOf' or 'oneOf' with ` +
        "a property that has a 'const' of its own, merge branches that are arrays, or make optional properties required",
    );
  }
}

/** Annotations, and keywords that are satisfied by how the grammar is made. */
const WITHOUT_EFFECT = new Set([
  '$schema',
  '$id',
  '$comment',
  '$defs',
  'definitions',
  'title',
  'description',
  'default',
  'examples',
  'deprecated',
  'readOnly',
  'writeOnly',
  'strict',
  'contentEncoding',
  'contentMediaType',
  'contentSchema',
  'example',
  'discriminator',
]);
const TYPE_KEYWORDS: Readonly<Record<string, readonly string[]>> = {
  object: ['properties', 'required', 'additionalProperties', 'propertyNames', 'maxProperties', 'minProperties'],
  array: ['items', 'minItems', 'maxItems', 'prefixItems', 'additionalItems', 'uniqueItems'],
  string: ['minLength', 'maxLength', 'format', 'pattern'],
  integer: ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf', 'format'],
  number: ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf', 'format'],
  boolean: [],
  null: [],
};
const KEYWORDS: ReadonlySet<string> = new Set(Object.values(TYPE_KEYWORDS).flat());
/** The types that are inferred from the keywords of a schema without `type`. */
const INFERRED_TYPES = ['object', 'array', 'string', 'number'] as const;
const MAX_REPEATS = 2_000;
/** An `enum` of up to this many values is also allowed with `\u` escapes. For more, the grammar could get too large. */
const MAX_ESCAPED_VALUES = 500;
export const MAX_SCHEMA_DEPTH = 64;

// Surrogates and code points beyond Unicode are excluded, because each would decode to several characters. The set is positive: with a
// negated one, the engine refuses every lead byte that might start a surrogate, and with it a sixth of Hangul.
const CHAR = String.raw`[\x20\x21\x23-\x5B\x5D-\uD7FF\uE000-\U0010FFFF] | "\\" (["\\/bfnrt] | ${ANY_ESCAPE})`;
/** `paths` is the approximate number of alternatives at one character of a number or string. */
const NUMBER_SHAPE: ValueShape = { type: 'number', paths: 4 };
const STRING_SHAPE: Scalar = { type: 'string', paths: 3 };

interface Place {
  readonly at: string;
  readonly depth: number;
  /** The number of enclosing JSON values. */
  readonly within: number;
}

function childOf({ at, depth, within }: Place, key: string): Place {
  return { at: at === '' ? key : `${at}.${key}`, depth: depth + 1, within: within + 1 };
}

/** Writes the rules of one schema into a grammar. */
export class SchemaWriter {
  readonly #gbnf: Gbnf;
  readonly #root: unknown;
  readonly #isStrict: boolean;
  /** The rules of schemas that may repeat or recurse. `within` is the nesting level of a rule that is still being built. */
  readonly #shared = new Map<unknown, { readonly name: string; within: number | null }>();

  constructor(gbnf: Gbnf, root: unknown, isStrict: boolean) {
    this.#gbnf = gbnf;
    this.#root = root;
    this.#isStrict = isStrict;
  }

  /** Returns the name of the rule for the whole schema. @throws UnsupportedSchema */
  write(): string {
    try {
      const rule = this.#value(this.#root, { at: '', depth: 0, within: 0 });
      if (hasBoundedPaths(this.#gbnf.shapes, rule, this.#gbnf.pathSearch)) return rule;
      throw new AmbiguousSchema();
    } catch (error) {
      // A RangeError is a stack overflow, from a schema with thousands of levels.
      if (!(error instanceof TooComplex || error instanceof RangeError)) throw error;
      throw new UnsupportedSchema('', 'it is too large to be enforced, or combines too many schemas');
    }
  }

  /** The rule of any JSON value of the schema's type, for a schema that cannot be enforced at all. */
  writeTypeOnly(): string {
    this.#gbnf.notes.add('unenforced=schema');
    return this.#value(typeOnly(this.#root), { at: '', depth: 0, within: 0 });
  }

  /** Refuses a keyword in strict mode, and notes it otherwise. */
  #skipOrFail(place: Place, key: string, why = `'${key}' cannot be enforced here`): void {
    if (this.#isStrict) throw schemaError(place, key, why);
    this.#gbnf.notes.add(`unenforced=${key || 'schema'}`);
  }

  #value(schema: unknown, place: Place): string {
    this.#gbnf.effort.spend(isRecord(schema) ? Math.max(1, Object.keys(schema).length / NAMES_IN_STEP) : 1);
    if (schema === true) return this.#anything();
    if (!isRecord(schema)) throw new UnsupportedSchema(place.at, 'expected a schema');
    if (place.depth > MAX_SCHEMA_DEPTH) {
      this.#skipOrFail(place, '', `more than ${MAX_SCHEMA_DEPTH} levels`);
      return this.#anything();
    }
    if (schema['$ref'] !== undefined) return this.#reference(schema, place);
    if (Array.isArray(schema['allOf'])) return this.#allOf(schema, schema['allOf'], place);
    if ('const' in schema || schema['enum'] !== undefined) return this.#enumOrConst(schema, place);
    for (const union of ['anyOf', 'oneOf'] as const) if (schema[union] !== undefined) return this.#union(schema, union, place);
    const { type } = schema;
    if (!Array.isArray(type)) return this.#typed(schema, type, place);
    return this.#either(
      'type',
      typesIn(type, place).map((each) => this.#typed(schema, each, place)),
    );
  }

  #either(hint: string, branches: readonly string[]): string {
    return this.#gbnf.value(hint, either(branches), { type: 'union', branches });
  }

  #typed(schema: Schema, given: unknown, place: Place): string {
    const type = given ?? INFERRED_TYPES.find((implied) => TYPE_KEYWORDS[implied]?.some((key) => Object.hasOwn(schema, key)));
    const strays = Object.keys(schema).filter(
      (key) => key !== 'type' && !WITHOUT_EFFECT.has(key) && !this.#isKeywordOfType(key, schema, type),
    );
    if (type === undefined && strays.length === 0) return this.#anything();
    if (type !== undefined && (typeof type !== 'string' || !Object.hasOwn(TYPE_KEYWORDS, type)))
      throw schemaError(place, 'type', 'expected a JSON type');
    for (const stray of strays) this.#skipOrFail(place, type === undefined && this.#isStrict ? 'type' : stray);
    if (type !== given) this.#gbnf.notes.add('narrowed=type');
    switch (type) {
      case 'object':
        return this.#object(schema, place);
      case 'array':
        return this.#array(schema, place);
      case 'string':
        return this.#string(schema, place);
      case 'integer':
      case 'number': {
        const cannot = (key: string): void => this.#skipOrFail(place, key);
        const body = numberRule(this.#gbnf, schema, type === 'integer', cannot, (key, why) => schemaError(place, key, why));
        return this.#gbnf.value(type, body, NUMBER_SHAPE);
      }
      case 'boolean':
        return this.#gbnf.value('boolean', '"true" | "false"', { type: 'literal', values: ['true', 'false'], paths: 2 });
      case 'null':
        return this.#gbnf.value('null', '"null"', { type: 'literal', values: ['null'], paths: 1 });
      default:
        return this.#anything();
    }
  }

  /** With several types, a keyword of one type does not constrain the others. */
  #isKeywordOfType(key: string, { type: given }: Schema, type: unknown): boolean {
    return Array.isArray(given)
      ? KEYWORDS.has(key)
      : typeof type === 'string' && Object.hasOwn(TYPE_KEYWORDS, type) && TYPE_KEYWORDS[type]?.includes(key) === true;
  }

  #enumOrConst(schema: Schema, place: Place): string {
    const { enum: listed, type } = schema;
    if (listed !== undefined && !Array.isArray(listed)) throw schemaError(place, 'enum', 'expected a list');
    const stray = Object.keys(schema).find((key) => !['const', 'enum', 'type'].includes(key) && !WITHOUT_EFFECT.has(key));
    if (stray !== undefined) this.#skipOrFail(place, stray);
    const types = type === undefined ? undefined : typesIn(Array.isArray(type) ? type : [type], place);
    const { effort } = this.#gbnf;
    effort.spend((listed ?? []).length / NAMES_IN_STEP);
    const values = ('const' in schema ? [schema['const']] : ((listed ?? []) as unknown[])).filter(
      (value) => types === undefined || types.some((each) => isOfType(value, each)),
    );
    if (values.length === 0) throw schemaError(place, 'const' in schema ? 'const' : 'enum', 'it lists no value of an allowed type');
    const texts = values.map((value) => jsonOf(value, effort));
    const { body, paths } = literalTree(texts.length > MAX_ESCAPED_VALUES ? texts : [...texts, ...texts.map(withEscapes)]);
    return this.#gbnf.value('enum', body, { type: 'literal', values: texts, paths });
  }

  #union(schema: Schema, key: 'anyOf' | 'oneOf', place: Place): string {
    const { [key]: branches, ...own } = schema;
    if (!Array.isArray(branches) || branches.length === 0) throw schemaError(place, key, 'expected a list of schemas');
    const beside = Object.keys(own).find((other) => !WITHOUT_EFFECT.has(other));
    // Merging sibling keywords into the branches can make two of them match at once.
    if (beside !== undefined && key === 'oneOf') this.#skipOrFail(place, beside, `'${beside}' beside 'oneOf' cannot be enforced here`);
    // A value may match two branches.
    if (key === 'oneOf' && own['discriminator'] === undefined) this.#gbnf.notes.add('unenforced=oneOf');
    const rules = branches.flatMap((branch, index) => {
      const joined = beside === undefined ? branch : this.#combined(own, this.#resolve(branch));
      if (joined === null || joined === false) return [];
      const branchPlace = { ...childOf(place, `${key}[${index}]`), within: place.within };
      return [beside === undefined ? this.#value(joined, branchPlace) : this.#mergedRule(joined, branchPlace)];
    });
    if (rules.length > 0) return this.#either('union', rules);
    this.#skipOrFail(place, beside ?? key, `'${beside ?? key}' beside '${key}' cannot be enforced here`);
    return this.#value(own, place);
  }

  #allOf(schema: Schema, parts: readonly unknown[], place: Place): string {
    const { allOf: _allOf, ...own } = schema;
    const joined = parts.reduce<unknown>((merged, part) => (merged === null ? null : this.#combined(merged, this.#resolve(part))), own);
    if (joined !== null && joined !== false) return this.#mergedRule(joined, place);
    this.#skipOrFail(place, 'allOf');
    return this.#value(Object.keys(own).some((key) => !WITHOUT_EFFECT.has(key)) ? own : (parts[0] ?? true), {
      ...place,
      depth: place.depth + 1,
    });
  }

  #combined(a: unknown, b: unknown): unknown {
    return combined(a, b, this.#gbnf.effort);
  }

  /** The rule of a merged schema, cached by its JSON: in a tree of merged branches the same schema recurs at every branch. */
  #mergedRule(schema: unknown, place: Place): string {
    if (!isRecord(schema)) return this.#value(schema, place);
    const effective = Object.fromEntries(Object.entries(schema).filter(([key]) => !WITHOUT_EFFECT.has(key)));
    return this.#sharedRule(jsonOf(effective, this.#gbnf.effort), effective, place);
  }

  /** @param key identifies equivalent schemas: their JSON, or the schema object, which many references may point to */
  #sharedRule(key: unknown, schema: unknown, place: Place): string {
    const known = this.#shared.get(key);
    if (known !== undefined && known.within !== place.within) return known.name;
    if (known !== undefined) {
      this.#skipOrFail(place, '', 'it refers to itself outside a property or an item');
      return this.#anything();
    }
    const rule = { name: this.#gbnf.reserve('ref'), within: place.within as number | null };
    this.#shared.set(key, rule);
    const body = this.#value(schema, { ...place, depth: place.depth + 1 });
    rule.within = null;
    return this.#gbnf.shaped(this.#gbnf.define(rule.name, body), { type: 'union', branches: [body] });
  }

  /** Resolves a schema that is only a reference. */
  #resolve(schema: unknown): unknown {
    let found = schema;
    for (let steps = 0; isRecord(found) && typeof found['$ref'] === 'string' && steps < MAX_SCHEMA_DEPTH; steps++) {
      const { $ref: pointer, ...more } = found;
      const target = this.#lookUp(pointer);
      if (target === undefined) return found;
      found = this.#combined(more, target);
    }
    return found;
  }

  #lookUp(pointer: string): unknown {
    if (pointer !== '#' && !pointer.startsWith('#/')) return undefined;
    this.#gbnf.effort.spend(pointer.length / CHARACTERS_IN_STEP);
    const parts = pointer.split('/').slice(1);
    this.#gbnf.effort.spend(parts.length / NAMES_IN_STEP);
    return parts.reduce<unknown>((value, encoded) => {
      const part = decoded(encoded).replaceAll('~1', '/').replaceAll('~0', '~');
      if (Array.isArray(value)) return value[Number(part)] as unknown;
      return isRecord(value) && Object.hasOwn(value, part) ? value[part] : undefined;
    }, this.#root);
  }

  #reference(schema: Schema, place: Place): string {
    const { $ref: pointer, ...more } = schema;
    if (typeof pointer !== 'string') throw schemaError(place, '$ref', 'expected a string');
    const target = this.#lookUp(pointer);
    if (target === undefined) {
      const isOwn = pointer === '#' || pointer.startsWith('#/');
      if (isOwn) throw schemaError(place, '$ref', `'${pointer.slice(0, 200)}' does not resolve to a schema`);
      this.#skipOrFail(place, '$ref', 'only references within the schema are supported');
      return this.#value(more, place);
    }
    if (Object.keys(more).some((key) => !WITHOUT_EFFECT.has(key))) {
      const joined = this.#combined(more, target);
      if (joined !== null) return this.#mergedRule(joined, place);
      this.#skipOrFail(place, '$ref', "keywords beside '$ref' cannot be enforced here");
    }
    return this.#sharedRule(target, target, place);
  }

  #object(schema: Schema, place: Place): string {
    const properties = schema['properties'] ?? {};
    if (!isRecord(properties)) throw schemaError(place, 'properties', 'expected an object');
    const extra = schema['additionalProperties'];
    const named = Array.isArray(schema['required']) ? (schema['required'] as unknown[]) : [];
    this.#gbnf.effort.spend(named.length / NAMES_IN_STEP);
    const required = new Set(named);
    const members = new Map(Object.entries(properties));
    for (const name of required) {
      if (typeof name === 'string' && Object.hasOwn(properties, name)) continue;
      if (!isRecord(extra)) this.#skipOrFail(place, 'required', `'${String(name)}' is not among the properties`);
      members.set(String(name), isRecord(extra) ? extra : true);
    }
    const { minProperties: min = 0, maxProperties: max = Infinity } = schema;
    if (Number(min) > required.size) this.#skipOrFail(place, 'minProperties');
    if (Number(max) < members.size || (max !== Infinity && extra !== false && members.size > 0)) this.#skipOrFail(place, 'maxProperties');
    const isClosed = extra === false || (extra === undefined && members.size > 0);
    // A model that may add members invents arguments, which most tools refuse.
    if (isClosed && extra === undefined) this.#gbnf.notes.add('narrowed=additionalProperties');
    if (schema['patternProperties'] !== undefined) this.#gbnf.notes.add('narrowed=patternProperties');
    if (schema['propertyNames'] !== undefined && members.size > 0) this.#gbnf.notes.add('unenforced=propertyNames');
    const { member: other, name: otherName, value: otherValue } = (isClosed ? undefined : this.#extraMember(schema, members, place)) ?? {};
    const maxAdditional = members.size > 0 || max === Infinity ? Infinity : Math.max(0, Math.min(MAX_REPEATS, Number(max)) - 1);
    const rules = Array.from(members, ([name, value]) => {
      const rule = this.#value(value, childOf(place, `properties.${name}`));
      const member = this.#gbnf.rule('member', `${literal(`${JSON.stringify(name)}:`)} " "? ${rule}`);
      return { name, isRequired: required.has(name), rule, member };
    });
    // Built from the last member backwards: the rest of the object after an earlier member (`later`), and without one (`first`).
    let later = other === undefined ? '""' : this.#gbnf.rule('others', this.#gbnf.repeated(`("," " "? ${other})`, 0, maxAdditional));
    let first = other === undefined || max === 0 ? '""' : this.#gbnf.rule('first', `(${other} ${later})?`);
    for (const { member, isRequired } of rules.toReversed()) {
      const next = this.#gbnf.rule('rest', `"," " "? ${member} ${later}${isRequired ? '' : ` | ${later}`}`);
      first = this.#gbnf.rule('begin', `${member} ${later}${isRequired ? '' : ` | ${first}`}`);
      later = next;
    }
    return this.#gbnf.value('object', `"{" ${first} "}"`, { type: 'object', members: rules, other: otherValue, otherName });
  }

  /** The rule of an additional property; undefined if no name is possible for one. */
  #extraMember(
    schema: Schema,
    members: ReadonlyMap<string, unknown>,
    place: Place,
  ): { member: string; name: string; value: string } | undefined {
    const key = this.#extraName(this.#resolve(schema['propertyNames'] ?? true), new Set(members.keys()), childOf(place, 'propertyNames'));
    if (key === undefined) return undefined;
    const value = this.#value(schema['additionalProperties'] ?? true, childOf(place, 'additionalProperties'));
    return { member: this.#gbnf.rule('member', `${key} ":" " "? ${value}`), name: key, value };
  }

  #extraName(names: unknown, taken: ReadonlySet<string>, place: Place): string | undefined {
    if (isRecord(names) && Array.isArray(names['enum'])) {
      const free = (names['enum'] as unknown[]).filter((name) => typeof name === 'string' && !taken.has(name));
      return free.length === 0 ? undefined : this.#value({ ...names, enum: free }, place);
    }
    if (names === true && taken.size === 0) return this.#text(0, Infinity);
    const others = Array.from(taken, (name) => name.replaceAll(/[\\^$.*+?()[\]{}|/]/g, String.raw`\$&`)).join('|');
    const joined = this.#combined(names, { type: 'string', ...(taken.size === 0 ? {} : { pattern: `^(?!(${others})$)` }) });
    if (joined !== null && joined !== false) return this.#value(joined, place);
    this.#skipOrFail(place, '', "'propertyNames' cannot be enforced here");
    return this.#text(0, Infinity);
  }

  #array(schema: Schema, place: Place): string {
    const { uniqueItems } = schema;
    const count = (key: string, fallback: number): number => {
      const given = wholeNumberOf(schema[key], fallback, place, key);
      if (given <= MAX_REPEATS || given === Infinity) return given;
      this.#skipOrFail(place, key, `more than ${MAX_REPEATS}`);
      return fallback;
    };
    const min = count('minItems', 0);
    const max = count('maxItems', Infinity);
    if (max < min) throw schemaError(place, 'maxItems', "is less than 'minItems'");
    if (uniqueItems === true && max > 1) this.#skipOrFail(place, 'uniqueItems');
    // Older schemas have the list in `items`, and what follows it in `additionalItems`.
    const isListInItems = Array.isArray(schema['items']);
    const listed: unknown = isListInItems ? schema['items'] : (schema['prefixItems'] ?? []);
    const rest = isListInItems ? schema['additionalItems'] : schema['items'];
    if (!Array.isArray(listed)) throw schemaError(place, 'prefixItems', 'expected a list of schemas');
    const first = (listed as unknown[])
      .slice(0, max)
      .map((item, index) => this.#value(item, childOf(place, `${isListInItems ? 'items' : 'prefixItems'}[${index}]`)));
    const isClosedTuple = rest === false || (rest === undefined && first.length > 0 && min <= first.length) || max === first.length;
    if (isClosedTuple && min > first.length) throw schemaError(place, 'minItems', 'is more than the number of allowed items');
    if (min < first.length || (isClosedTuple && rest === undefined && max > first.length)) this.#gbnf.notes.add('narrowed=prefixItems');
    const members = first.map((rule, index) => ({ name: String(index), isRequired: true, rule }));
    const array = (body: string, other?: string): string =>
      this.#gbnf.value('array', `"[" ${body} "]"`, { type: 'array', members, other, min, max });
    if (isClosedTuple) return array(first.join(' "," " "? ') || '""');
    const item = rest === undefined ? this.#anything() : this.#value(rest, childOf(place, 'items'));
    const more = (already: number): string => this.#gbnf.repeated(`("," " "? ${item})`, Math.max(0, min - already), max - already);
    if (first.length > 0) return array(`${first.join(' "," " "? ')} ${more(first.length)}`, item);
    return array(min === 0 ? `(${item} ${more(1)})?` : `${item} ${more(1)}`, item);
  }

  #string(schema: Schema, place: Place): string {
    const { format, pattern = [] } = schema;
    const patterns: readonly unknown[] = Array.isArray(pattern) ? pattern : [pattern];
    const min = wholeNumberOf(schema['minLength'], 0, place, 'minLength');
    const max = wholeNumberOf(schema['maxLength'], Infinity, place, 'maxLength');
    if (max < min) throw schemaError(place, 'maxLength', "is less than 'minLength'");
    if (!patterns.every((one) => typeof one === 'string')) throw schemaError(place, 'pattern', 'expected a string');
    this.#gbnf.effort.spend(patterns.reduce((sum, { length }) => sum + 1 + length / CHARACTERS_IN_STEP, 0));
    const limits = { patterns, format, min, max };
    const limited = limitedText(this.#gbnf, limits, (key, why) => this.#skipOrFail(place, key, why));
    if (limited !== undefined) return limited;
    const isLong = [min, max].map((bound) => bound > MAX_REPEATS && bound < Infinity);
    if (isLong.includes(true)) this.#skipOrFail(place, isLong[0] === true ? 'minLength' : 'maxLength', `more than ${MAX_REPEATS}`);
    const bounds = { min: isLong[0] === true ? 0 : min, max: isLong[1] === true ? Infinity : max };
    return this.#gbnf.value('string', this.#text(bounds.min, bounds.max), { ...STRING_SHAPE, ...bounds });
  }

  #text(min: number, max: number): string {
    const char = this.#gbnf.once('char', () => this.#gbnf.rule('char', CHAR));
    return String.raw`"\"" ${this.#gbnf.repeated(char, min, max)} "\""`;
  }

  #anything(): string {
    return this.#gbnf.once('any', () => {
      const gbnf = this.#gbnf;
      const name = gbnf.reserve('any');
      const text = this.#text(0, Infinity);
      const member = `${text} ":" " "? ${name}`;
      const branches = [
        gbnf.value('object', `"{" (${member} ("," " "? ${member})*)? "}"`, { type: 'object', members: [], other: name }),
        gbnf.value('array', `"[" (${name} ("," " "? ${name})*)? "]"`, { type: 'array', members: [], other: name }),
        gbnf.value('string', text, STRING_SHAPE),
        gbnf.value('number', anyNumber(gbnf), NUMBER_SHAPE),
        gbnf.value('word', '"true" | "false" | "null"', { type: 'literal', values: ['true', 'false', 'null'], paths: 3 }),
      ];
      return gbnf.shaped(gbnf.define(name, branches.join(' | ')), { type: 'union', branches });
    });
  }
}

/** A schema that keeps only the type of an object or array. */
export function typeOnly(schema: unknown): Schema {
  const type = isRecord(schema) ? schema['type'] : undefined;
  return type === 'object' || type === 'array' ? { type } : {};
}

function schemaError(place: Place, key: string, why: string): UnsupportedSchema {
  return new UnsupportedSchema(key === '' ? place.at : childOf(place, key).at, why);
}

function wholeNumberOf(value: unknown, fallback: number, place: Place, key: string): number {
  if (value === undefined) return fallback;
  if (isOfType(value, 'integer') && Number(value) >= 0) return Number(value);
  throw schemaError(place, key, 'expected a whole number');
}

/** @throws UnsupportedSchema if the list is longer than the number of JSON types */
function typesIn(types: readonly unknown[], place: Place): readonly unknown[] {
  if (types.length > Object.keys(TYPE_KEYWORDS).length) throw schemaError(place, 'type', 'expected JSON types');
  return [...new Set(types)];
}

function isOfType(value: unknown, type: unknown): boolean {
  if (type === 'integer') return Number.isInteger(Number(numberOf(value)));
  if (type === 'number') return numberOf(value) !== undefined;
  if (type === 'array') return Array.isArray(value);
  if (type === 'null') return value === null;
  return type === 'object' ? isRecord(value) : typeof value === type;
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
