import { describe, expect, it } from 'vitest';

import { ENDLESS, integersBetween } from '#contract/inference/grammar/integer-range.ts';

import { matches } from './gbnf-matcher.ts';

const takes = (from: number | bigint, to: number | bigint, text: string): boolean =>
  matches(`root ::= ${integersBetween(BigInt(from), BigInt(to))}\n`, text);

describe('a grammar for an integer range', () => {
  it('accepts exactly the integers in the range', () => {
    const ends = [-1_001, -100, -99, -12, -1, 0, 1, 7, 9, 10, 19, 20, 99, 100, 101, 345, 999, 1_000];
    const texts = [...ends.flatMap((end) => [end - 1, end, end + 1]), -57, 50, 211, 350, 399, 10_000];
    for (const from of ends)
      for (const to of ends.filter((end) => end >= from))
        for (const n of texts) expect(takes(from, to, String(n)), `${n} of ${from} to ${to}`).toBe(n >= from && n <= to);
  });

  it('allows no leading zeros, and any number of digits without a bound', () => {
    for (const text of ['-0', '00', '01', '-01', '', '-', '1.0', '1e3']) expect(takes(-ENDLESS, ENDLESS, text), text).toBe(false);
    expect(takes(-ENDLESS, ENDLESS, '7'.repeat(400))).toBe(true);
    expect(takes(0, 1e308, '7'.repeat(400))).toBe(false);
  });

  it('does not grow with the size of the range', () => {
    expect(integersBetween(0n, 999n)).toBe('("0" | [1-9] [0-9]{0,2})');
    expect(integersBetween(17n, 8_765_432n).length).toBeLessThan(300);
  });
});
