import { ExactNumber, isRecord } from '../../json-value.ts';
import type { Effort } from './effort.ts';
import { CHARACTERS_IN_STEP, NAMES_IN_STEP } from './gbnf.ts';

/**
 * Merges several schemas into one, keyword by keyword: for `allOf`, and for keywords beside `anyOf` or a reference. The result is null if
 * no single schema is equivalent.
 */

export type Schema = Readonly<Record<string, unknown>>;

type MergeValues = (a: unknown, b: unknown, effort: Effort) => unknown;

/** The value of a numeric keyword; undefined if it is no number. */
export function numberOf(value: unknown): number | bigint | undefined {
  if (value instanceof ExactNumber) return /^-?\d{1,308}$/.test(String(value)) ? BigInt(String(value)) : Number(value);
  return typeof value === 'number' ? value : undefined;
}

const isAtMost = (a: unknown, b: unknown): boolean => (numberOf(a) ?? Number.NaN) <= (numberOf(b) ?? Number.NaN);
const larger: MergeValues = (a, b) => (isAtMost(a, b) ? b : isAtMost(b, a) ? a : null);
const smaller: MergeValues = (a, b) => (isAtMost(a, b) ? a : isAtMost(b, a) ? b : null);
const union: MergeValues = (a, b) => [...new Set([...listOf(a), ...listOf(b)])];
const intersection: MergeValues = (a, b, effort) => {
  const known = new Set(listOf(b).map((value) => jsonOf(value, effort)));
  return listOf(a).filter((value) => known.has(jsonOf(value, effort)));
};
const MERGE_BY_KEYWORD: Readonly<Record<string, MergeValues>> = {
  type: commonTypes,
  required: union,
  pattern: union,
  enum: intersection,
  items: combined,
  propertyNames: combined,
  minimum: larger,
  exclusiveMinimum: larger,
  minLength: larger,
  minItems: larger,
  minProperties: larger,
  maximum: smaller,
  exclusiveMaximum: smaller,
  maxLength: smaller,
  maxItems: smaller,
  maxProperties: smaller,
};
/** Annotations, which do not constrain the value. */
const ANNOTATIONS = new Set([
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
]);

/** The minimum cost of a value, in characters. */
const CHARACTERS_IN_VALUE = 25;

/**
 * Serializes a value, charging the effort for each part. A merged schema repeats shared parts, so its JSON can be thousands of times as
 * long as the request.
 *
 * @throws TooComplex when the effort is spent
 */
export function jsonOf(value: unknown, effort: Effort): string {
  const countEffort = (key: string, part: unknown): unknown => {
    // A number that keeps its exact digits is serialized as a `JSON.rawJSON` object.
    const text = isRecord(part) ? part['rawJSON'] : part;
    effort.spend((CHARACTERS_IN_VALUE + key.length + (typeof text === 'string' ? text.length : 0)) / CHARACTERS_IN_STEP);
    return part;
  };
  return typeof value === 'object' ? JSON.stringify(value, countEffort) : JSON.stringify(countEffort('', value));
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? (value as unknown[]) : [value];
}

function commonTypes(a: unknown, b: unknown): unknown {
  const some = new Set(listOf(a));
  const others = new Set(listOf(b));
  const common = new Set([...some].filter((type) => others.has(type) || (type === 'integer' && others.has('number'))));
  if (others.has('integer') && some.has('number')) common.add('integer');
  const [first = null] = common;
  return common.size > 1 ? [...common] : first;
}

/**
 * @returns null if no single schema is equivalent
 * @throws TooComplex when the effort is spent
 */
export function combined(a: unknown, b: unknown, effort: Effort): unknown {
  if (a === true || a === undefined) return b;
  if (b === true || b === undefined) return a;
  if (a === false || b === false) return false;
  if (!isRecord(a) || !isRecord(b)) return null;
  // A tuple in one schema cannot be merged with item keywords in the other, because their positions depend on each other.
  const hasItems = [a, b].map((one) => ['items', 'prefixItems'].some((key) => Object.hasOwn(one, key)));
  if ([a, b].some((one) => Object.hasOwn(one, 'prefixItems') || Array.isArray(one['items'])) && !hasItems.includes(false)) return null;
  const merged: Record<string, unknown> = { ...a };
  const added = Object.entries(b);
  effort.spend((Object.keys(merged).length + added.length) / NAMES_IN_STEP);
  for (const [key, value] of added) {
    const known = Object.hasOwn(merged, key) ? merged[key] : undefined;
    if (known === undefined) merged[key] = value;
    else if (key !== 'properties' && key !== 'additionalProperties' && !ANNOTATIONS.has(key)) {
      if (jsonOf(known, effort) === jsonOf(value, effort)) continue;
      const joined = Object.hasOwn(MERGE_BY_KEYWORD, key) ? (MERGE_BY_KEYWORD[key]?.(known, value, effort) ?? null) : null;
      if (joined === null) return null;
      merged[key] = joined;
    }
  }
  return withMembers(merged, [a, b], effort);
}

/** A property that one schema does not name falls under that schema's `additionalProperties`. */
function withMembers(merged: Record<string, unknown>, [a, b]: readonly [Schema, Schema], effort: Effort): Schema | null {
  const [propertiesOfA, others] = [a, b].map(({ properties }) => (isRecord(properties) ? properties : {})) as [Schema, Schema];
  const names = new Set([...Object.keys(propertiesOfA), ...Object.keys(others)]);
  const extra = combined(a['additionalProperties'], b['additionalProperties'], effort);
  effort.spend(names.size / NAMES_IN_STEP);
  if (extra === null) return null;
  if (extra !== undefined) merged['additionalProperties'] = extra;
  if (names.size === 0) return merged;
  const members: [string, unknown][] = [];
  for (const name of names) {
    const member = combined(
      Object.hasOwn(propertiesOfA, name) ? propertiesOfA[name] : a['additionalProperties'],
      Object.hasOwn(others, name) ? others[name] : b['additionalProperties'],
      effort,
    );
    if (member === null) return null;
    if (member !== false) members.push([name, member]);
  }
  merged['properties'] = Object.fromEntries(members);
  return merged;
}
