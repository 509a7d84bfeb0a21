import { numberOf, type Schema } from './combined-schema.ts';
import { either, type Gbnf } from './gbnf.ts';
import { integersBetween } from './integer-range.ts';
import { doublesBetween, type NumberBounds, numbersBetween, stepsBetween, withExponent } from './number-range.ts';

/** The most multiples, or endings of multiples, that are listed one by one. */
const MAX_LISTED = 200n;

/** Numeric formats that name a type of the client's language, with their bounds where those can be reached. */
const FORMATS = new Map<unknown, readonly [min: Bound, max: Bound]>([
  ...[8, 16, 32].flatMap((bits) => [
    [`int${bits}`, [-(2 ** (bits - 1)), 2 ** (bits - 1) - 1]] as const,
    [`uint${bits}`, [0, 2 ** bits - 1]] as const,
  ]),
  ...['uint', 'uint64'].map((name) => [name, [0, 2n ** 64n - 1n]] as const),
  ...['int', 'int64'].map((name) => [name, [-(2n ** 63n), 2n ** 63n - 1n]] as const),
  ...['float', 'double', 'decimal'].map((name) => [name, [-Infinity, Infinity]] as const),
]);

type Bound = NumberBounds['from'];

const USUAL_NUMBER = '("0" | [1-9] [0-9]*) ("." [0-9]+)? ([eE] ("-" [0-9]{1,3} | "+"? [0-9]{1,2}))?';
/** Clients read a larger exponent as infinity. */
const UNSIGNED_NUMBER = either([USUAL_NUMBER, ...withExponent(1e100, Number.MAX_VALUE)]);

export function anyNumber(gbnf: Gbnf): string {
  return gbnf.once('number', () => gbnf.rule('number', `"-"? ${UNSIGNED_NUMBER}`));
}

/** OpenAPI's older schemas write `exclusiveMinimum: true` beside a `minimum`. */
function boundsOf(schema: Schema, wrong: (key: string, why: string) => Error): NumberBounds {
  const bound = (key: string, fallback: number): Bound => {
    const value = numberOf(schema[key] ?? fallback);
    // `-fallback` is the opposite infinity, which would exclude every number.
    if (value === undefined || value === -fallback) throw wrong(key, 'expected a number');
    return value;
  };
  const tighterBound = (inclusive: string, exclusive: string, unbounded: number): readonly [Bound, boolean] => {
    const own = bound(inclusive, unbounded);
    if (typeof schema[exclusive] === 'boolean') return [own, schema[exclusive]];
    const other = bound(exclusive, unbounded);
    return other !== unbounded && (unbounded < 0 ? other >= own : other <= own) ? [other, true] : [own, false];
  };
  const [from, above] = tighterBound('minimum', 'exclusiveMinimum', -Infinity);
  const [to, below] = tighterBound('maximum', 'exclusiveMaximum', Infinity);
  if ((above && from === Number.MAX_VALUE) || (below && to === -Number.MAX_VALUE))
    throw wrong(above ? 'exclusiveMinimum' : 'exclusiveMaximum', 'no double lies beyond it');
  const [min, max] = FORMATS.get(schema['format']) ?? [-Infinity, Infinity];
  return { from: from === -Infinity ? min : from, to: to === Infinity ? max : to, above, below };
}

/**
 * @param cannot called for a keyword that cannot be enforced; if it returns, the keyword is ignored
 * @param wrong creates the error for an invalid keyword
 */
export function numberRule(
  gbnf: Gbnf,
  schema: Schema,
  isInteger: boolean,
  cannot: (key: string) => void,
  wrong: (key: string, why: string) => Error,
): string {
  // With several types, the format may belong to the string type.
  if (schema['format'] !== undefined && !FORMATS.has(schema['format']) && !Array.isArray(schema['type'])) cannot('format');
  const bounds = boundsOf(schema, wrong);
  const step = schema['multipleOf'] === undefined ? undefined : Number(numberOf(schema['multipleOf']));
  if (step !== undefined && !(step > 0)) throw wrong('multipleOf', 'expected a number above 0');
  const isBounded = [bounds.from, bounds.to].some((bound) => Number.isFinite(Number(bound)));
  if (!isInteger && !isBounded && step === undefined) return anyNumber(gbnf);
  const isUnsigned = bounds.from === 0 && !bounds.above && bounds.to === Infinity;
  if (!isInteger && isUnsigned && step === undefined) return UNSIGNED_NUMBER;
  if (step !== undefined && Number.isInteger(step) && step > 1) {
    const listed = multiples(stepsBetween(bounds, 0), BigInt(step));
    if (listed !== undefined) return listed;
    cannot('multipleOf');
  }
  if (isInteger && step !== undefined && !Number.isInteger(step) && !Number.isInteger(1 / step)) gbnf.notes.add('unenforced=multipleOf');
  const places = isInteger || Number.isInteger(step) ? 0 : step && placesOf(step);
  if (places === null) cannot('multipleOf');
  const found = places == null ? doublesBetween(bounds) : numbersBetween(bounds, places);
  if (found === undefined)
    throw wrong(
      schema['minimum'] === undefined ? 'exclusiveMinimum' : 'minimum',
      'no allowed number lies between the lower and the upper bound',
    );
  return found;
}

/** The decimal places of a step, such as 2 for 0.01; null if the step is not a negative power of ten. */
function placesOf(step: number): number | null {
  const places = Math.round(-Math.log10(step));
  return places > 0 && places <= 15 && Number(`1e-${places}`) === step ? places : null;
}

/** Undefined if there are no multiples, or too many to list and their last digits do not identify them. */
function multiples([low, high]: readonly [bigint, bigint], step: bigint): string | undefined {
  if (high - roundedUp(low, step) < MAX_LISTED * step) return listMultiples(low, high, step).join(' | ') || undefined;
  // For example, the last two digits identify a multiple of 25.
  const size = [10n, 100n, 1_000n, 10_000n].find((each) => each % step === 0n && each / step <= MAX_LISTED);
  if (size === undefined) return undefined;
  const negative = low < 0 ? positiveMultiples(high < 0 ? -high : 1n, -low, { step, size }) : [];
  const alternatives = high > 0 ? positiveMultiples(low > 0 ? low : 1n, high, { step, size }) : [];
  return [
    ...(negative.length > 0 ? [`"-" (${negative.join(' | ')})`] : []),
    ...(low <= 0 && high >= 0 ? ['"0"'] : []),
    ...alternatives,
  ].join(' | ');
}

function roundedUp(value: bigint, step: bigint): bigint {
  return value + ((step - (value % step)) % step);
}

function listMultiples(low: bigint, high: bigint, step: bigint): string[] {
  const all: string[] = [];
  for (let value = roundedUp(low, step); value <= high; value += step) all.push(`"${value}"`);
  return all;
}

/** Whole blocks of `size` numbers are matched by their endings; the multiples before and after those are listed. */
function positiveMultiples(low: bigint, high: bigint, { step, size }: { readonly step: bigint; readonly size: bigint }): string[] {
  const first = roundedUp(low, size) / size;
  const last = (high + 1n) / size - 1n;
  if (first > last) return listMultiples(low, high, step);
  const ends = Array.from({ length: Number(size / step) }, (_, at) => `"${String(size + BigInt(at) * step).slice(1)}"`);
  return [
    ...listMultiples(low, first * size - 1n, step),
    `${integersBetween(first, last)} (${ends.join(' | ')})`,
    ...listMultiples((last + 1n) * size, high, step),
  ];
}
