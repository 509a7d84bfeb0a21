import { either } from './gbnf.ts';
import { ENDLESS, integersBetween } from './integer-range.ts';

/** The decimal places of a number with bounds. Smaller numbers need an exponent. */
const MAX_PLACES = 40;
const MANTISSA_PLACES = 20;

export interface NumberBounds {
  readonly from: number | bigint;
  readonly to: number | bigint;
  /** Whether the lower and the upper bound are exclusive. */
  readonly above: boolean;
  readonly below: boolean;
}

/** The least and the greatest number within the bounds, as multiples of 10^-places. */
export function stepsBetween({ from, to, above, below }: NumberBounds, places: number): [bigint, bigint] {
  const max = (ENDLESS + 1n) * 10n ** BigInt(places) - 1n;
  // Clients read integers of this size as doubles, in which the next integer equals the bound.
  const isCoarse = (bound: number | bigint): bound is number => typeof bound === 'number' && Math.abs(bound) >= 1e21;
  return [
    from < -ENDLESS ? -max : toScaledInteger(above && isCoarse(from) ? nextDouble(from) : from, places, above ? 'above' : 'up'),
    to > ENDLESS ? max : toScaledInteger(below && isCoarse(to) ? -nextDouble(-to) : to, places, below ? 'below' : 'down'),
  ];
}

/** A rule for the numbers between two bounds, with or without an exponent; undefined if there are none. */
export function doublesBetween(bounds: NumberBounds): string | undefined {
  // A text that is closer to an exclusive bound than the next double would be read as that bound.
  const from = bounds.above ? nextDouble(Number(bounds.from)) : bounds.from;
  const to = bounds.below ? -nextDouble(-Number(bounds.to)) : bounds.to;
  const low = typeof from === 'bigint' ? nextDouble(Number(from)) : from;
  const high = typeof to === 'bigint' ? -nextDouble(-Number(to)) : to;
  const alternatives = [
    numbersBetween({ from, to, above: false, below: false }, MAX_PLACES) ?? [],
    withExponent(low, high),
    withExponent(-high, -low).map((rule) => `"-" ${rule}`),
  ].flat();
  return alternatives.length === 0 ? undefined : either(alternatives);
}

function nextDouble(value: number): number {
  if (value === 0) return Number.MIN_VALUE;
  const view = new DataView(new ArrayBuffer(8));
  view.setFloat64(0, value);
  view.setBigUint64(0, view.getBigUint64(0) + (value > 0 ? 1n : -1n));
  return view.getFloat64(0);
}

/** The alternatives for the positive numbers between two bounds in scientific notation, which has one digit before the point. */
export function withExponent(from: number, to: number): string[] {
  if (!(to > 0 && from <= to)) return [];
  const [least, first] = scientific(Math.max(from, Number.MIN_VALUE));
  const [greatest, last] = scientific(Math.min(to, Number.MAX_VALUE));
  const rule = (low: bigint, high: bigint, min: bigint, max: bigint): string => {
    const exponents = [
      ...(min < 0 ? [`"-" "0"? ${integersBetween(max < 0 ? -max : 1n, -min)}`] : []),
      ...(max >= 0 ? [`"+"? "0"? ${integersBetween(min > 0 ? min : 0n, max)}`] : []),
    ];
    return `${either(nonNegativeRules(low, high, MANTISSA_PLACES))} [eE] ${either(exponents)}`;
  };
  if (first === last) return [rule(least, greatest, first, last)];
  const one = 10n ** BigInt(MANTISSA_PLACES);
  const nines = 10n * one - 1n;
  const between = last - first > 1 ? [rule(one, nines, first + 1n, last - 1n)] : [];
  return [rule(least, nines, first, first), ...between, rule(one, greatest, last, last)];
}

function scientific(value: number): [mantissa: bigint, exponent: bigint] {
  const [mantissa = '', exponent = ''] = value.toExponential().split('e');
  return [BigInt(mantissa.replace('.', '').padEnd(MANTISSA_PLACES + 1, '0')), BigInt(exponent)];
}

/**
 * A rule for the decimal numbers between two bounds, digit by digit; undefined if there are none. The bounds are converted through their
 * decimal text to integer multiples of the smallest step, because a value such as 0.1 has no exact binary form.
 */
export function numbersBetween(bounds: NumberBounds, places: number): string | undefined {
  const [low, high] = stepsBetween(bounds, places);
  const alternatives: string[] = [];
  if (low < 0n && low <= high)
    alternatives.push(`"-" ${either(nonNegativeRules(high < 0n ? -high : places === 0 ? 1n : 0n, -low, places))}`);
  if (high >= 0n && low <= high) alternatives.push(...nonNegativeRules(low > 0n ? low : 0n, high, places));
  return alternatives.length === 0 ? undefined : either(alternatives);
}

type Rounding = 'up' | 'down' | 'above' | 'below';

/** A number as an integer multiple of 10^-places. */
function toScaledInteger(value: number | bigint, places: number, rounding: Rounding): bigint {
  const [, sign = '', whole = '0', part = '', exponent = '0'] = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]\d+))?$/.exec(String(value)) ?? [];
  const digits = BigInt(`${sign}${whole}${part}`);
  const shift = places + Number(exponent) - part.length;
  if (shift >= 0) return digits * 10n ** BigInt(shift) + (rounding === 'above' ? 1n : rounding === 'below' ? -1n : 0n);
  const size = 10n ** BigInt(-shift);
  const floor = digits / size - (digits % size < 0n ? 1n : 0n);
  const isExact = digits % size === 0n;
  if (rounding === 'above') return floor + 1n;
  if (rounding === 'up') return isExact ? floor : floor + 1n;
  return rounding === 'below' && isExact ? floor - 1n : floor;
}

function nonNegativeRules(low: bigint, high: bigint, places: number): string[] {
  const size = 10n ** BigInt(places);
  const first = low / size;
  const last = high / size;
  const [firstPart, lastPart] = [low, high].map((bound) => (places === 0 ? '' : String(bound % size).padStart(places, '0'))) as [
    string,
    string,
  ];
  if (first === last) return [`"${first}"${fractionRule(firstPart, lastPart)}`];
  const isAllDigit = (part: string, digit: string): boolean => part === digit.repeat(places);
  const from = isAllDigit(firstPart, '0') ? first : first + 1n;
  const to = isAllDigit(lastPart, '9') ? last : last - 1n;
  return [
    ...(from === first ? [] : [`"${first}"${fractionRule(firstPart, '9'.repeat(places))}`]),
    ...(from <= to ? [`${integersBetween(from, to)}${fractionRule('0'.repeat(places), '9'.repeat(places))}`] : []),
    ...(to === last ? [] : [`"${last}"${fractionRule('0'.repeat(places), lastPart)}`]),
  ];
}

/** The decimal point and the fraction, which are optional if the fraction may be zero. */
function fractionRule(low: string, high: string): string {
  if (low === '') return '';
  return /^0*$/.test(low) ? ` ("." ${digitsBetween(low, high, false)})?` : ` "." ${digitsBetween(low, high, false)}`;
}

/** A grammar for the fraction digits from `low` to `high`, which are equally long. Trailing zeros are optional: 25 to 50 matches 3. */
function digitsBetween(low: string, high: string, mayEnd: boolean): string {
  const first = Number(low[0]);
  const last = Number(high[0]);
  const rest = low.length - 1;
  const lowRest = low.slice(1);
  const highRest = high.slice(1);
  const zeros = '0'.repeat(rest);
  const nines = '9'.repeat(rest);
  const alternatives: string[] = [];
  const add = (from: number, to: number, min: string, max: string): void => {
    if (from > to) return;
    const digit = from === to ? `"${from}"` : `[${from}-${to}]`;
    alternatives.push(
      rest === 0
        ? digit
        : min === zeros && max === nines
          ? `${digit} [0-9]{0,${rest}}`
          : `${digit} ${digitsBetween(min, max, min === zeros)}`,
    );
  };
  if (first === last) add(first, last, lowRest, highRest);
  else {
    const lowWhole = lowRest === zeros;
    const highWhole = highRest === nines;
    if (!lowWhole) add(first, first, lowRest, nines);
    add(lowWhole ? first : first + 1, highWhole ? last : last - 1, zeros, nines);
    if (!highWhole) add(last, last, zeros, highRest);
  }
  const found = either(alternatives);
  return mayEnd ? `(${found})?` : found;
}
