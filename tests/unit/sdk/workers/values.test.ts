import { expect, it } from 'vitest';

import { fromClone } from '#sdk/deployments/exact-values.ts';
import { describeThrown } from '#sdk/workers/describe-thrown.ts';
import { encodeArgument } from '#sdk/workers/pack-workers.ts';
import { rebuildThrown } from '#sdk/workers/read-reply.ts';

class Money {
  readonly currency = 'EUR';
  readonly #cents = 5;
  cents(): number {
    return this.#cents;
  }
}

it.each([
  [8, 'root'],
  [9, 'further causes are left out'],
])('ends a chain of %i errors with "%s"', (length, end) => {
  let thrown = rebuildThrown(describeThrown(Array.from({ length }).reduce((cause) => new Error('failed', { cause }), 'root')));
  while (thrown instanceof Error) thrown = thrown.cause;
  expect(thrown).toBe(end);
});

it.each([
  [{ price: new Money() }, 'value.price is an instance of Money'],
  [new URL('https://example.com'), 'value is an instance of URL'],
  [{ pages: [1, { headers: new Headers({ a: 'b' }) }] }, 'value.pages[1].headers is an instance of Headers'],
  [new Map([['a', new URLSearchParams('a=b')]]), 'value[0][1] is an instance of URLSearchParams'],
])('refuses an instance that would lose fields: %s', (value, message) => {
  expect(() => encodeArgument(value, 'value')).toThrow(message);
});

it('sends empty values of the cloned types, cycles, and the fields of an error', () => {
  const kept: unknown[] = [{}, [], new Map(), new Set(), new Date(0), /a/, new ArrayBuffer(1), new Uint8Array(), new Error('a')];
  kept.push(kept);
  const error = Object.assign(new Error('no'), { code: 'NO' });
  expect(fromClone(encodeArgument([kept, error], 'value'))).toEqual([kept, error]);
});

it('describes an instance in an error instead of sending a part of it', () => {
  expect(rebuildThrown(describeThrown(Object.assign(new Error('no'), { price: new Money() })))).toHaveProperty(
    'price',
    "Money { currency: 'EUR' }",
  );
});
