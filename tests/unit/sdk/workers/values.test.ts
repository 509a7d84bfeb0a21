import { expect, it } from 'vitest';

import { rebuildThrown } from '#sdk/workers/read-reply.ts';
import { decode, describeThrown, encodeWhole } from '#sdk/workers/values.ts';

it.each([
  [8, 'root'],
  [9, 'further causes are left out'],
])('ends a chain of %i errors with "%s"', (length, end) => {
  let thrown = rebuildThrown(describeThrown(Array.from({ length }).reduce((cause) => new Error('failed', { cause }), 'root')));
  while (thrown instanceof Error) thrown = thrown.cause;
  expect(thrown).toBe(end);
});

it.each([
  [new URL('https://example.com'), 'value is an instance of URL'],
  [{ pages: [1, { headers: new Headers({ a: 'b' }) }] }, 'value.pages[1].headers is an instance of Headers'],
  [new Map([['a', new URLSearchParams('a=b')]]), 'value[0][1] is an instance of URLSearchParams'],
])('refuses an instance that would arrive empty: %s', (value, message) => {
  expect(() => encodeWhole(value)).toThrow(message);
});

it('sends empty values of the cloned types, cycles, and the fields of an instance', () => {
  const kept: unknown[] = [{}, [], new Map(), new Set(), new Date(0), /a/, new ArrayBuffer(1), new Uint8Array(), new Error('a')];
  kept.push(kept);
  const point = new (class Point {
    x = 1;
  })();
  expect(decode(encodeWhole([kept, point, Object.create(null)]))).toEqual([kept, { x: 1 }, {}]);
});
