import { either } from './gbnf.ts';

/** More digits than any double has. A range that reaches them has no end. */
const ENDLESS_DIGITS = 310;
export const ENDLESS = 10n ** BigInt(ENDLESS_DIGITS + 10) - 1n;

/**
 * A rule for the integers from `from` to `to` inclusive, digit by digit. A plain list would be too slow: the engine follows every
 * alternative that fits so far, and with a thousand of them the grammar costs more than the model.
 */
export function integersBetween(from: bigint, to: bigint): string {
  const alternatives: string[] = [];
  if (from < 0) alternatives.push(`"-" ${either(positive(to < 0 ? -to : 1n, -from))}`);
  if (from <= 0 && to >= 0) alternatives.push('"0"');
  if (to > 0) alternatives.push(...positive(from > 0 ? from : 1n, to));
  return either(alternatives);
}

/** Numbers of one length form a tree of digits; lengths that are covered completely share one rule. */
function positive(from: bigint, to: bigint): string[] {
  const shortest = String(from);
  const longest = String(to);
  const firstWhole = from === leastOf(shortest.length) ? shortest.length : shortest.length + 1;
  const lastWhole = to === leastOf(longest.length + 1) - 1n ? longest.length : longest.length - 1;
  if (shortest.length === longest.length && firstWhole > lastWhole) return [digits(shortest, longest)];
  const found: string[] = [];
  if (firstWhole > shortest.length) found.push(digits(shortest, '9'.repeat(shortest.length)));
  if (firstWhole <= lastWhole) found.push(`[1-9]${anyDigits(firstWhole - 1, lastWhole - 1)}`);
  if (lastWhole < longest.length) found.push(digits(String(leastOf(longest.length)), longest));
  return found;
}

function leastOf(length: number): bigint {
  return 10n ** BigInt(length - 1);
}

function anyDigits(min: number, max: number): string {
  if (max === 0) return '';
  if (max >= ENDLESS_DIGITS) return ` [0-9]{${min},}`;
  return min === max ? ` [0-9]{${min}}` : ` [0-9]{${min},${max}}`;
}

/**
 * Splits a range whose bounds have the same length into the numbers that share a prefix with the lower bound, those that share one with the
 * upper bound, and those between.
 */
function digits(from: string, to: string): string {
  const rest = from.length - 1;
  const low = Number(from[0]);
  const high = Number(to[0]);
  const lowRest = from.slice(1);
  const highRest = to.slice(1);
  if (low === high) return rest === 0 ? `"${low}"` : `"${low}" ${digits(lowRest, highRest)}`;
  const lowWhole = /^0*$/.test(lowRest);
  const highWhole = /^9*$/.test(highRest);
  const first = lowWhole ? low : low + 1;
  const last = highWhole ? high : high - 1;
  const found: string[] = [];
  if (!lowWhole) found.push(`"${low}" ${digits(lowRest, '9'.repeat(rest))}`);
  if (first <= last) found.push(`[${first}-${last}]${anyDigits(rest, rest)}`);
  if (!highWhole) found.push(`"${high}" ${digits('0'.repeat(rest), highRest)}`);
  return either(found);
}
