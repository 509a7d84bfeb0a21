import { either } from './gbnf.ts';
import { GREATEST, integersBetween } from './integer-range.ts';

/** The significant decimal digits of a double, before and after the point together. */
const MAX_DIGITS = 15;

export interface NumberBounds {
  readonly from: number;
  readonly to: number;
  /** Whether the lower and the upper bound are exclusive. */
  readonly above: boolean;
  readonly below: boolean;
  /** The maximum number of decimal places. */
  readonly places: number;
}

/**
 * A rule for the decimal numbers between two bounds, digit by digit; undefined if there are none. The bounds are converted through their
 * decimal text to integer multiples of the smallest step, because a value such as 0.1 has no exact binary form.
 */
export function numbersBetween({ from, to, above, below, places: wanted }: NumberBounds): string | undefined {
  const largest = Math.max(...[from, to].map((bound) => (Math.abs(bound) > GREATEST ? 0 : String(Math.trunc(Math.abs(bound))).length)));
  const places = Math.max(0, Math.min(wanted, MAX_DIGITS - largest));
  const max = BigInt(GREATEST + 1) * 10n ** BigInt(places) - 1n;
  const low = from < -GREATEST ? -max : steps(from, places, above ? 'above' : 'up');
  const high = to > GREATEST ? max : steps(to, places, below ? 'below' : 'down');
  const alternatives: string[] = [];
  if (low < 0n && low <= high) alternatives.push(`"-" ${either(positive(high < 0n ? -high : places === 0 ? 1n : 0n, -low, places))}`);
  if (high >= 0n && low <= high) alternatives.push(...positive(low > 0n ? low : 0n, high, places));
  return alternatives.length === 0 ? undefined : either(alternatives);
}

type Rounding = 'up' | 'down' | 'above' | 'below';

/** A number as an integer multiple of 10^-places. */
function steps(value: number, places: number, rounding: Rounding): bigint {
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

function positive(low: bigint, high: bigint, places: number): string[] {
  const size = 10n ** BigInt(places);
  const [first, last] = [low / size, high / size];
  const [firstPart, lastPart] = [low, high].map((bound) => (places === 0 ? '' : String(bound % size).padStart(places, '0'))) as [
    string,
    string,
  ];
  if (first === last) return [`"${first}"${behindPoint(firstPart, lastPart)}`];
  const isWhole = (part: string, digit: string): boolean => part === digit.repeat(places);
  const from = isWhole(firstPart, '0') ? first : first + 1n;
  const to = isWhole(lastPart, '9') ? last : last - 1n;
  return [
    ...(from === first ? [] : [`"${first}"${behindPoint(firstPart, '9'.repeat(places))}`]),
    ...(from <= to ? [`${integersBetween(Number(from), Number(to))}${behindPoint('0'.repeat(places), '9'.repeat(places))}`] : []),
    ...(to === last ? [] : [`"${last}"${behindPoint('0'.repeat(places), lastPart)}`]),
  ];
}

/** The decimal point and the fraction, which are optional if the fraction may be zero. */
function behindPoint(low: string, high: string): string {
  if (low === '') return '';
  return /^0*$/.test(low) ? ` ("." ${digitsBetween(low, high, false)})?` : ` "." ${digitsBetween(low, high, false)}`;
}

/** A grammar for the fraction digits from `low` to `high`, which are equally long. Trailing zeros are optional: 25 to 50 matches 3. */
function digitsBetween(low: string, high: string, mayEnd: boolean): string {
  const [first, last] = [Number(low[0]), Number(high[0])];
  const rest = low.length - 1;
  const [lowRest, highRest] = [low.slice(1), high.slice(1)];
  const [zeros, nines] = ['0'.repeat(rest), '9'.repeat(rest)];
  const alternatives: string[] = [];
  const add = (from: number, to: number, min: string, max: string): void => {
    if (from > to) return;
    const digit = from === to ? `"${from}"` : `[${from}-${to}]`;
    alternatives.push(rest === 0 ? digit : min === zeros && max === nines ? `${digit} [0-9]{0,${rest}}` : `${digit} ${digitsBetween(min, max, min === zeros)}`); // prettier-ignore
  };
  if (first === last) add(first, last, lowRest, highRest);
  else {
    const [lowWhole, highWhole] = [lowRest === zeros, highRest === nines];
    if (!lowWhole) add(first, first, lowRest, nines);
    add(lowWhole ? first : first + 1, highWhole ? last : last - 1, zeros, nines);
    if (!highWhole) add(last, last, zeros, highRest);
  }
  const found = either(alternatives);
  return mayEnd ? `(${found})?` : found;
}
