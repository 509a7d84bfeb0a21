import { parse } from 'csv-parse/sync';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type CsvValue, toCsv } from '../../../../ui/src/parts/csv.ts';

const csvOf = (value: CsvValue): string => toCsv({ a: (row: CsvValue) => row, b: () => 1 }, [value]);
const readBack = (value: CsvValue): string | undefined => parse(csvOf(value))[1]?.[0];

describe('toCsv', () => {
  it.each(['=1+1', '+1', '-1', '@SUM(A1)', '\tx', '\rx', '  =1', '＝1', '=1\n2'])('escapes the formula %j', (text) => {
    expect(readBack(text)).toBe(`'${text}`);
  });

  it('keeps negative numbers, leaves unknown values empty, and quotes semicolons', () => {
    expect([-1.5, null, undefined, false].map(readBack)).toEqual(['-1.5', '', '', 'false']);
    expect(csvOf('x;=1')).toBe('a,b\r\n"x;=1",1\r\n');
  });

  it('writes text that a CSV parser reads back', async () => {
    const text = fc.string({ unit: fc.constantFrom('a', 'é', '"', ',', ';', '\n', '\r', ' ', '=') }).map((rest) => `x${rest}`);
    await fc.assert(
      fc.property(text, (value) => {
        expect(readBack(value)).toBe(value);
      }),
    );
  });
});
