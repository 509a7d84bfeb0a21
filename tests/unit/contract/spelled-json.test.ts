import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { parseSpelled, spelledText } from '#contract/spelled-json.ts';

it('keeps the spelling of numbers, and leaves numbers in names and strings alone', () => {
  const parsed = parseSpelled(
    String.raw`{"a 1" : -1.50E+3, "b": "n2\": 3", "c": [1e400, "s", {"4": 0.10}, true, null], "d": ""}`,
  ) as object;
  expect(Object.entries(parsed).map(([name, value]) => `${name}=${spelledText(value)}`)).toEqual([
    'a 1=-1.50E+3',
    'b=n2": 3',
    'c=[1e400,"s",{"4":0.10},true,null]',
    'd=',
  ]);
});

it('gives back any JSON', async () => {
  await fc.assert(
    fc.property(fc.json(), (text) => {
      expect(spelledText(parseSpelled(`[${text}]`))).toBe(`[${text}]`);
    }),
  );
});

it.each(['{1:2}', '[01]', '[1.]', '[1-2]'])('refuses %s', (text) => {
  expect(() => parseSpelled(text)).toThrow(SyntaxError);
});
