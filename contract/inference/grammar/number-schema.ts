import type { Schema } from './combined-schema.ts';
import { GREATEST, integersBetween } from './integer-range.ts';
import { type NumberBounds, numbersBetween } from './number-range.ts';

/** The most multiples, or endings of multiples, that are listed one by one. */
const MAX_LISTED = 200;

/** Numeric formats that name a type of the client's language, with their bounds where those can be reached. */
const FORMATS: ReadonlyMap<unknown, readonly [min: number, max: number]> = new Map([
  ...[8, 16, 32].flatMap((bits) => [
    [`int${bits}`, [-(2 ** (bits - 1)), 2 ** (bits - 1) - 1]] as const,
    [`uint${bits}`, [0, 2 ** bits - 1]] as const,
  ]),
  ...['uint', 'uint64'].map((name) => [name, [0, Infinity]] as const),
  ...['int', 'int64', 'float', 'double', 'decimal'].map((name) => [name, [-Infinity, Infinity]] as const),
]);

type Bounds = Omit<NumberBounds, 'places'>;

/** OpenAPI's older schemas write `exclusiveMinimum: true` beside a `minimum`. */
function boundsOf(schema: Schema, wrong: (key: string, why: string) => Error): Bounds {
  const bound = (key: string, fallback: number): number => {
    const value = schema[key] ?? fallback;
    if (typeof value !== 'number') throw wrong(key, 'expected a number');
    return value;
  };
  const end = (inclusive: string, exclusive: string, open: number): readonly [number, boolean] => {
    const own = bound(inclusive, open);
    if (typeof schema[exclusive] === 'boolean') return [own, schema[exclusive]];
    const other = bound(exclusive, open);
    return Math.abs(other) !== Infinity && (open < 0 ? other >= own : other <= own) ? [other, true] : [own, false];
  };
  const [from, above] = end('minimum', 'exclusiveMinimum', -Infinity);
  const [to, below] = end('maximum', 'exclusiveMaximum', Infinity);
  const [min, max] = FORMATS.get(schema['format']) ?? [-Infinity, Infinity];
  return { from: from === -Infinity ? min : from, to: to === Infinity ? max : to, above, below };
}

/**
 * @param cannot called for a keyword that cannot be enforced; if it returns, the keyword is ignored
 * @param wrong creates the error for an invalid keyword
 * @returns undefined for any number
 */
export function numberRule(
  schema: Schema,
  isInteger: boolean,
  cannot: (key: string) => void,
  wrong: (key: string, why: string) => Error,
): string | undefined {
  // With several types, the format may belong to the string type.
  if (schema['format'] !== undefined && !FORMATS.has(schema['format']) && !Array.isArray(schema['type'])) cannot('format');
  const bounds = boundsOf(schema, wrong);
  const step = schema['multipleOf'];
  if (step !== undefined && (typeof step !== 'number' || step <= 0)) throw wrong('multipleOf', 'expected a number above 0');
  const isBounded = Math.abs(bounds.from) !== Infinity || Math.abs(bounds.to) !== Infinity;
  if (!isInteger && !isBounded && step === undefined) return undefined;
  if (typeof step === 'number' && Number.isInteger(step) && step > 1) {
    const listed = multiples(bounds, step);
    if (listed !== undefined) return listed;
    cannot('multipleOf');
  }
  const places = isInteger || (typeof step === 'number' && Number.isInteger(step)) ? 0 : placesOf(step);
  if (places === null) cannot('multipleOf');
  const found = numbersBetween({ ...bounds, places: places ?? 15 });
  if (found === undefined)
    throw wrong(
      schema['minimum'] === undefined ? 'exclusiveMinimum' : 'minimum',
      'no allowed number lies between the lower and the upper bound',
    );
  return found;
}

/** The decimal places of a step, such as 2 for 0.01; null if the step is not a negative power of ten. */
function placesOf(step: unknown): number | null {
  if (step === undefined) return 15;
  const places = Math.round(-Math.log10(Number(step)));
  return places > 0 && places <= 15 && Number(`1e-${places}`) === step ? places : null;
}

/** Undefined if there are no multiples, or too many to list and their last digits do not identify them. */
function multiples({ from, to, above, below }: Bounds, step: number): string | undefined {
  const low = Math.max(-GREATEST, above ? Math.floor(from) + 1 : Math.ceil(from));
  const high = Math.min(GREATEST, below ? Math.ceil(to) - 1 : Math.floor(to));
  if (Math.floor(high / step) - Math.ceil(low / step) < MAX_LISTED) return listed(low, high, step).join(' | ') || undefined;
  // For example, the last two digits identify a multiple of 25.
  const size = [10, 100, 1_000, 10_000].find((each) => each % step === 0 && each / step <= MAX_LISTED);
  if (size === undefined) return undefined;
  const negative = low < 0 ? positive(Math.max(1, -high), -low, { step, size }) : [];
  const alternatives = high > 0 ? positive(Math.max(1, low), high, { step, size }) : [];
  return [
    ...(negative.length > 0 ? [`"-" (${negative.join(' | ')})`] : []),
    ...(low <= 0 && high >= 0 ? ['"0"'] : []),
    ...alternatives,
  ].join(' | ');
}

function listed(low: number, high: number, step: number): string[] {
  const first = Math.ceil(low / step);
  return Array.from({ length: Math.max(0, Math.floor(high / step) - first + 1) }, (_, at) => `"${(first + at) * step}"`);
}

/** Whole blocks of `size` numbers are matched by their endings; the multiples before and after those are listed. */
function positive(low: number, high: number, { step, size }: { readonly step: number; readonly size: number }): string[] {
  const first = Math.max(1, Math.ceil(low / size));
  const last = Math.floor((high + 1) / size) - 1;
  if (first > last) return listed(low, high, step);
  const ends = Array.from({ length: size / step }, (_, at) => `"${String(at * step).padStart(String(size).length - 1, '0')}"`);
  return [
    ...listed(low, first * size - 1, step),
    `${integersBetween(first, last)} (${ends.join(' | ')})`,
    ...listed((last + 1) * size, high, step),
  ];
}
