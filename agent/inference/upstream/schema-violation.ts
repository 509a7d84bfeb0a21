import { isDeepStrictEqual } from 'node:util';
import { runInNewContext } from 'node:vm';

import { formatPattern } from '#contract/inference/grammar/formats.ts';
import { isRecord, parseJson } from '#contract/json-value.ts';

/** Checks a value against the keywords of JSON Schema that the built-in engine's grammar enforces. */

/** A client's pattern or references can make a check take for ever. */
const TIMEOUT_MS = 500;

type Schema = Readonly<Record<string, unknown>>;

/** Says how a text violates a schema, such as `'maximum' at $.score`. Undefined if it does not. */
export function schemaViolation(json: string, schemaJson: string): string | undefined {
  const value = parseJson(json);
  if (value === undefined) return 'it is not JSON';
  const root = parseJson(schemaJson);
  try {
    return runInNewContext('check()', { check: () => violationOf(value, root, root, '$') }, { timeout: TIMEOUT_MS }) as string | undefined;
  } catch {
    return 'the schema is too complex to be checked';
  }
}

function violationOf(value: unknown, schema: unknown, root: unknown, at: string): string | undefined {
  if (!isRecord(schema)) return schema === false ? `${at} is not allowed` : undefined;
  const fits = (branch: unknown): boolean => violationOf(value, branch, root, at) === undefined;
  const broken = Object.keys(schema).find((keyword) => !satisfies(value, keyword, schema[keyword], fits));
  if (broken !== undefined) return `'${broken}' at ${at}`;
  const wholes = [...listOf(schema['allOf']), targetOf(schema['$ref'], root)].map((whole) => [value, whole, at] as const);
  for (const [part, partSchema, path] of [...wholes, ...partsOf(value, schema, at)]) {
    const violation = violationOf(part, partSchema, root, path);
    if (violation !== undefined) return violation;
  }
  return undefined;
}

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

function targetOf(reference: unknown, root: unknown): unknown {
  if (typeof reference !== 'string' || !/^#(\/|$)/.test(reference)) return true;
  const keys = reference.split('/').map((key) => decodeURIComponent(key).replaceAll('~1', '/').replaceAll('~0', '~'));
  return keys.slice(1).reduce((found, key) => (found as Schema | undefined)?.[key], root);
}

/** The items, members and member names of a value, each with its schema and its path. */
function partsOf(value: unknown, schema: Schema, at: string): (readonly [unknown, unknown, string])[] {
  const { items, prefixItems, additionalItems, properties, patternProperties, additionalProperties, propertyNames } = schema;
  const [first, rest] = Array.isArray(items) ? [listOf(items), additionalItems] : [listOf(prefixItems), items];
  if (Array.isArray(value)) return value.map((item, index) => [item, first[index] ?? rest, `${at}[${index}]`]);
  const other = patternProperties === undefined ? additionalProperties : true;
  return Object.entries(isRecord(value) ? value : {}).flatMap(([name, member]) => [
    [name, propertyNames, `${at}.${name}`] as const,
    [member, isRecord(properties) && Object.hasOwn(properties, name) ? properties[name] : other, `${at}.${name}`] as const,
  ]);
}

function satisfies(value: unknown, keyword: string, given: unknown, fits: (branch: unknown) => boolean): boolean {
  const type = value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value;
  const equals = (other: unknown): boolean => other === value || isDeepStrictEqual(other, value);
  switch (keyword) {
    case 'type':
      return [given].flat().some((each) => each === type || (each === 'integer' && Number.isInteger(value)));
    case 'const':
      return equals(given);
    case 'enum':
      return listOf(given).some(equals);
    case 'anyOf':
    case 'oneOf':
      return listOf(given).some(fits);
    case 'required':
      return !isRecord(value) || listOf(given).every((name) => Object.hasOwn(value, String(name)));
    case 'pattern':
      return typeof value !== 'string' || matches(value, String(given));
    case 'format':
      return typeof value !== 'string' || matches(value, formatPattern(given) ?? '');
    default:
      return typeof given !== 'number' || isWithin(value, keyword, given);
  }
}

/** Many patterns are valid only without the Unicode flag. One that is invalid either way is not enforced. */
function matches(text: string, pattern: string): boolean {
  for (const flags of ['u', '']) {
    try {
      return new RegExp(pattern, flags).test(text);
    } catch {
      continue;
    }
  }
  return true;
}

function isWithin(value: unknown, keyword: string, bound: number): boolean {
  const sized = (unit: string, size: number): boolean =>
    keyword === `min${unit}` ? size >= bound : keyword !== `max${unit}` || size <= bound;
  if (typeof value === 'string') return sized('Length', Array.from(value).length);
  if (Array.isArray(value)) return sized('Items', value.length);
  if (isRecord(value)) return sized('Properties', Object.keys(value).length);
  if (typeof value !== 'number') return true;
  if (keyword === 'multipleOf') return Math.abs(value / bound - Math.round(value / bound)) < 1e-6;
  if (keyword === 'minimum') return value >= bound;
  if (keyword === 'maximum') return value <= bound;
  return keyword === 'exclusiveMinimum' ? value > bound : keyword !== 'exclusiveMaximum' || value < bound;
}
