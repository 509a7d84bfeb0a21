import { deserialize, serialize } from 'node:v8';

import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { checkClone, jsonOf } from '#actors/deployment/clone-json.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { digestOf, fromClone } from '#sdk/deployments/exact-values.ts';
import { decodeValue, encodeJson, encodePreviewed, encodeValue } from '#sdk/deployments/message-values.ts';
import { encodeState } from '#sdk/deployments/saved-state.ts';

const SEEDED = { seed: 1, numRuns: 300 };
const values = fc.anything({ withBigInt: true, withDate: true, withMap: true, withSet: true, withTypedArray: true, withSparseArray: true, withUnicodeString: true }); // prettier-ignore
const cloneOf = (value: unknown): string => `~${serialize(value).toString('base64')}`;

class Money {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}

it('restores every value that it accepts, and gives its copy the same digest', async () => {
  const property = fc.property(values, (value) => {
    for (const copy of [decodeValue(encodeValue(value, 'payload')), fromClone(encodeState(value))]) {
      expect(copy).toEqual(value);
      expect(digestOf(copy, 'kept')).toBe(digestOf(value, 'kept'));
    }
  });
  await fc.assert(property, SEEDED);
});

it('gives different values different digests, and can ignore the order of their keys', () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const all = [0, -0, '0', 0n, NaN, null, undefined, [], [undefined], {}, { a: undefined }, new Map(), new Set(), new Date(0), new Date(1), /a/, /a/g, [1, 2], [2, 1], new Set([1, 2]), new Set([2, 1]), Uint8Array.of(1), Int8Array.of(1), new Error('a'), new Error('b'), cycle]; // prettier-ignore
  expect(new Set(all.map((value) => digestOf(value, 'ignored'))).size).toBe(all.length);
  expect(digestOf({ a: 1, b: new Error('a') }, 'ignored')).toBe(digestOf({ b: new Error('a'), a: 1 }, 'ignored'));
});

it.each([
  [{ hooks: [{ to: new URL('https://example.com') }] }, 'state.hooks[0].to is an instance of URL'],
  [{ 'unit price': new Money() }, 'state["unit price"] is an instance of Money'],
  [new Map([['a', new Headers()]]), 'state[0][1] is an instance of Headers'],
  [new (class Index extends Map {})(), 'state is an instance of Index'],
  [Object.create({ inherited: 1 }), 'state is an instance of an anonymous class'],
  [{ run() {} }, 'state.run is a function'],
  [{ [Symbol('key')]: 1 }, 'state is an object with a symbol as a key'],
  [Object.assign(new Date(0), { zone: 'UTC' }), 'state is a Date with properties of its own'],
  [Object.assign(new Float32Array(2), { shape: [1, 2] }), 'state is a Float32Array with properties of its own'],
  [Object.assign(/a/g, { lastIndex: 2 }), 'state is a RegExp with properties of its own'],
  [Object.defineProperty({}, 'id', { value: 7 }), 'state is an object with a non-enumerable property'],
  [[Uint8Array.of(1, 2)].flatMap((all) => [all, all.subarray(1)]), 'state[1] is bytes that another part of the value shares'],
  [Object.defineProperty([1], 'id', { value: 7 }), 'state is an array with a non-enumerable property'],
  [
    Object.defineProperty(
      Array.from({ length: 101 }, () => 1),
      'id',
      { value: 7 },
    ),
    'state is an array with a non-enumerable property',
  ],
  [{ draft: new Proxy({}, {}) }, 'state.draft is a Proxy'],
  [new Error('failed', { cause: new URLSearchParams() }), 'state.cause is an instance of URLSearchParams'],
])('refuses %o with its path instead of emptying it', (value, message) => {
  expect(() => encodeState(value)).toThrow(message);
});

it('keeps the name, fields and cause of an error, in bytes that an earlier worker reads too', () => {
  const cause = Object.assign(new RangeError('too far'), { code: 7n });
  const errors = [new Refusal('LIMITED', 'wait', { retryAfterMs: 5, cause }), new AggregateError([cause], 'all'), new DOMException('late', 'TimeoutError')]; // prettier-ignore
  const bytes = encodeState({ errors, count: 3 });
  const [refusal, all, late] = (fromClone(bytes) as { errors: Error[] }).errors;
  expect([Refusal.is(refusal), refusal instanceof Refusal, refusal?.cause instanceof RangeError]).toEqual([true, true, true]);
  expect(refusal).toMatchObject({ code: 'LIMITED', message: 'wait', retryAfterMs: 5, cause: { name: 'RangeError', code: 7n } });
  expect((all as AggregateError).errors[0]).toBe(refusal?.cause);
  expect(late).toMatchObject({ name: 'TimeoutError', message: 'late', code: 23 });
  expect(deserialize(bytes)).toMatchObject({ count: 3 });
});

it('keeps an object without a prototype, an AggregateError, and the getters of an error', () => {
  class HttpError extends Error {
    readonly #status = 404;
    get status(): number {
      return this.#status;
    }
  }
  const [counts, all, error] = decodeValue(
    encodeValue([Object.create(null), new AggregateError([]), new HttpError()], 'payload'),
  ) as object[];
  expect([Object.getPrototypeOf(counts), all instanceof AggregateError, error && 'status' in error && error.status]).toEqual([
    null,
    true,
    404,
  ]);
  expect(Object.getPrototypeOf(decodeValue(encodeValue(Object.create(null), 'payload')))).toBeNull();
});

it('accepts the clone of every value that is not sparse', async () => {
  const dense = fc.anything({ withBigInt: true, withDate: true, withMap: true, withSet: true, withTypedArray: true, withNullPrototype: true }); // prettier-ignore
  const others: unknown[] = [/a/g, NaN, new Date(NaN), new ArrayBuffer(2), new ArrayBuffer(1, { maxByteLength: 8 }), new DataView(new ArrayBuffer(1)), new RangeError('a', { cause: new DOMException('b') }), Object.assign([], { 5: 1 }), { 404: 1 }]; // prettier-ignore
  others.push(others, Object.fromEntries(Array.from({ length: 10_000 }, (_, n) => [n, n])));
  await fc.assert(
    fc.property(dense, (value) => checkClone(encodePreviewed([value, others.slice(0, -2)], 'payload'), 'payload')),
    SEEDED,
  );
  expect(() => checkClone(encodeValue(others, 'payload'), 'payload')).not.toThrow();
});

it('opens the states of earlier releases, also one that ends like a list of errors', () => {
  // Stored by 0.5.0.
  const stored = Buffer.from('/w9vIgJhdEQAAAAAAADwPyIFdG90YWxJCnsC', 'base64');
  expect([fromClone(stored), fromClone(serialize('\0errors'))]).toEqual([{ at: new Date(1), total: 5 }, '\0errors']);
});

it('gives plain HTTP the same JSON from a value and from its clone, or refuses both', async () => {
  const attempt = (convert: () => string): unknown => {
    try {
      return convert();
    } catch {
      return 'refused';
    }
  };
  const shared = { at: new Date(0), left: undefined, text: 'é€\0\ud800' };
  const property = fc.property(fc.oneof(values, fc.jsonValue(), fc.constant([shared, shared])), (value) => {
    for (const copy of [value, structuredClone(value)])
      expect(attempt(() => jsonOf(cloneOf(copy), 'state'))).toBe(attempt(() => encodeJson(value, 'state')));
  });
  await fc.assert(property, SEEDED);
});

it.each([
  [{ sums: [1, NaN] }, 'reply.sums[1]', 'NaN'],
  [{ photo: Buffer.from('a') }, 'reply.photo', 'bytes'],
  [{ id: 1n }, 'reply.id', 'a bigint'],
  [new Date(NaN), 'reply', 'an invalid date'],
])('names the place where JSON would falsify %o', (value, path, what) => {
  expect(() => encodeJson(value, 'reply')).toThrow(`${path} is ${what}`);
  expect(() => jsonOf(cloneOf(value), 'reply')).toThrow(expect.objectContaining({ path, message: expect.stringContaining(what) }));
});

it('refuses a small clone that stands for a huge value, and a damaged one', () => {
  const doubled = Array.from({ length: 60 }).reduce((inner) => [inner, inner], 'x');
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const cut = serialize({ text: 'abc', list: [1, 2] }).subarray(0, -3);
  for (const encoded of [cloneOf(doubled), cloneOf(Object.assign([], { length: 2 ** 31 })), cloneOf(cycle), `~${cut.toString('base64')}`])
    expect(() => jsonOf(encoded, 'state')).toThrow('JSON cannot hold');
});
