import { createContext, Script } from 'node:vm';

import { type Schema, validate } from '@cfworker/json-schema';

import { formatPattern } from '#contract/inference/grammar/formats.ts';
import { ESCAPE_OR_SET, UnsupportedPattern, withoutPosixClasses } from '#contract/inference/grammar/pattern.ts';
import { isRecord, parseJson } from '#contract/json-value.ts';
import { ifPossible } from '#runtime/errors.ts';

/** A client's pattern or references can make a check take for ever. */
const TIMEOUT_MS = 500;
/** Only a script can have a time limit. */
const CALL = new Script('check()');
const context = createContext();

/** Says how a text violates a schema, such as `'maximum' at #/score`. Undefined if it does not. */
export function schemaViolation(json: string, schemaJson: string): string | undefined {
  const value = parseJson(json);
  // The text may be the model's refusal.
  if (value === undefined) return `it is not JSON: ${JSON.stringify(json.slice(0, 200))}`;
  try {
    context['check'] = () => violationOf(value, schemaJson);
    return CALL.runInContext(context, { timeout: TIMEOUT_MS }) as string | undefined;
  } catch (error) {
    if (error instanceof UnsupportedPattern) return "a 'pattern' cannot be checked, because its syntax is unknown";
    return 'the schema or one of its references is invalid, or too complex to be checked';
  } finally {
    context['check'] = undefined;
  }
}

const TIME = /^([01]\d|2[0-3]):[0-5]\d:([0-5]\d|60)(\.\d+)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)?$/i;
const DURATION = /^-?P(?!$)(\d+W|(\d+Y)?(\d+M)?(\d+D)?(T(?=\d)(\d+H)?(\d+M)?(\d+(\.\d+)?S)?)?)$/;
/** Pydantic writes ISO 8601 for these formats. Unlike RFC 3339, that has times without a zone, and durations that skip a unit. */
const formats = {
  time: (text: string) => TIME.test(text),
  'date-time': (text: string) =>
    /^.{10}[T\s]/i.test(text) && TIME.test(text.slice(11)) && validate(text.slice(0, 10), { format: 'date' }).valid,
  duration: (text: string) => DURATION.test(text),
};

function violationOf(value: unknown, schemaJson: string): string | undefined {
  const ids = Array.from(schemaJson.matchAll(/"\$ref":"(#?[^"#]+)/g), ([, id]) => id);
  const schema = standardized(JSON.parse(schemaJson), new Set(ids)) as Schema;
  // The two drafts write tuples differently.
  const defaultDraft = schemaJson.includes('"prefixItems"') ? '2020-12' : '2019-09';
  const { errors } = validate(value, schema, { defaultDraft, formats, regExp: matcherOf });
  const error = errors.findLast(({ keyword }) => keyword !== 'false') ?? errors[0];
  return error && `'${error.keyword}' at ${error.instanceLocation}`;
}

/** Keywords whose values are data, and those whose values map any names to schemas. */
const DATA = new Set(['const', 'enum', 'dependentRequired']);
const NAMED = new Set(['properties', 'patternProperties', 'dependentSchemas', '$defs', 'definitions']);
const INCLUSIVE = new Map([
  ['exclusiveMinimum', 'minimum'],
  ['exclusiveMaximum', 'maximum'],
]);

/**
 * The grammar accepts what a validator does not: any mix of drafts and OpenAPI, nulls, repeated ids, and other formats.
 *
 * @param ids those that references name. Only the first schema with such an id keeps it.
 */
function standardized(schema: unknown, ids: Set<unknown>, hasNames = false): unknown {
  if (Array.isArray(schema)) return schema.map((each) => standardized(each, ids));
  if (!isRecord(schema)) return schema;
  const entries = Object.entries(schema).flatMap(([key, given]): [string, unknown][] => {
    if (hasNames) return [[key, standardized(given, ids)]];
    if (key === '$id' ? !ids.delete(given) : isIgnored(key, given)) return [];
    const inclusive = INCLUSIVE.get(key);
    if (inclusive !== undefined && typeof given === 'boolean') return given && inclusive in schema ? [[key, schema[inclusive]]] : [];
    // As a double, a valid number may equal such a bound.
    if (inclusive !== undefined && Math.abs(Number(given)) > Number.MAX_SAFE_INTEGER) return [[inclusive, given]];
    const value = DATA.has(key) ? given : standardized(given, ids, NAMED.has(key));
    return schema['nullable'] === true ? withNull(key, value) : [[key, value]];
  });
  // The check of a union's branch ends at its first wrong property. With the tag last, a recursive union takes exponential time.
  if (hasNames) entries.sort(([, a], [, b]) => Number(isTag(b)) - Number(isTag(a)));
  return Object.fromEntries(entries);
}

const isTag = (schema: unknown): boolean => isRecord(schema) && ('const' in schema || 'enum' in schema);

/** The keywords that stand for one beside OpenAPI's `nullable`. The branches of a union keep their places, which references may name. */
function withNull(keyword: string, value: unknown): [string, unknown][] {
  const isNull = { type: 'null' };
  if (keyword === 'type' || keyword === 'enum') return [[keyword, [value, keyword === 'type' ? 'null' : null].flat()]];
  if (keyword === 'anyOf') return [[keyword, [value, isNull].flat()]];
  // Exactly one branch may accept null.
  const withoutNull = (branch: unknown): unknown =>
    isRecord(branch) ? { ...branch, allOf: [branch['allOf'] ?? [], { not: isNull }].flat() } : branch && { not: isNull };
  if (keyword === 'oneOf') return [[keyword, [...[value].flat().map(withoutNull), isNull]]];
  if (keyword === 'allOf') return [[keyword, [value].flat().map((each) => ({ anyOf: [isNull, each] }))]];
  return keyword === '$ref' ? Object.entries({ if: isNull, else: { $ref: value } }) : [[keyword, value]];
}

function isIgnored(keyword: string, given: unknown): boolean {
  if (given === null) return keyword !== 'const';
  if (keyword === 'format') return formatPattern(given) === undefined;
  return keyword === '$schema' || (keyword === 'required' && typeof given === 'boolean');
}

const codeOf = (letter: string): string => `\\u${letter.charCodeAt(0).toString(16).padStart(4, '0')}`;
const ANCHORS: Readonly<Record<string, string>> = { A: '(?<![^])', Z: '(?![^])', z: '(?![^])' };

const UNICODE_WORD = String.raw`\p{L}\p{M}\p{Nd}\p{Pc}`;

/** `\w` is ASCII in JavaScript and Unicode in Python and Rust. A schema does not name its language, so either reading counts. */
function matcherOf(pattern: string): Pick<RegExp, 'test'> {
  const ascii = withoutPosixClasses(pattern);
  const unicode = ascii.replaceAll(ESCAPE_OR_SET, (found) =>
    found === String.raw`\w`
      ? `[${UNICODE_WORD}]`
      : found.replaceAll(/\\[^]/g, (escape) => (escape === String.raw`\w` ? UNICODE_WORD : escape)),
  );
  const first = regExp(ascii);
  const second = unicode === ascii ? undefined : ifPossible(() => regExp(unicode));
  return { test: (text) => first.test(text) || (second?.unicode === true && second.test(text)) };
}

/** Also reads the syntax of Python and Rust, in which Pydantic's patterns are written. @throws UnsupportedPattern */
function regExp(pattern: string): RegExp {
  const [start = '', flags = ''] = /^\(\?([ims]+)\)/.exec(pattern) ?? [];
  const source = pattern
    .slice(start.length)
    .replaceAll('(?P<', '(?<')
    .replaceAll(/\\(?:([pP])([A-Z])|[^])/g, (escape, sign?: string, category?: string) => (sign ? `\\${sign}{${category}}` : escape))
    .replaceAll(/\\([^])/g, (escape, letter: string) => ANCHORS[letter] ?? (/[\da-z]/i.test(letter) ? escape : codeOf(letter)));
  // Many patterns are valid only without the Unicode flag.
  const found = ifPossible(() => new RegExp(source, `${flags}u`)) ?? ifPossible(() => new RegExp(source, flags));
  if (found === undefined) throw new UnsupportedPattern();
  return found;
}
