import type { FastifyRequest } from 'fastify';
import { expect, it } from 'vitest';

import { handleOnce } from '#gateway/http/repeated-requests.ts';
import { GridError } from '#runtime/errors.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

const DAY = 86_400_000;
const headers = { authorization: 'Bearer ann', 'idempotency-key': 'a' };
const request = (change: object = {}): FastifyRequest => ({ headers, url: '/a', body: { n: 1 }, ...change }) as never;

it('handles a request once for a day, unless it was refused or its caller, key, URL or body differs', async () => {
  const store = createMemoryStore();
  let runs = 0;
  const send = (change?: object, at = 0): Promise<unknown> => handleOnce(store, request(change), at, () => ++runs);
  await expect(handleOnce(store, request(), 0, () => Promise.reject(new GridError('CONFLICT', 'refused')))).rejects.toThrow('refused');
  expect([await send(), await send()]).toEqual([1, 1]);
  const others = [
    { headers: { ...headers, authorization: 'Bearer ben' } },
    { url: '/b' },
    { body: { n: 2 } },
    { headers: {} },
    { headers: {} },
  ];
  for (const change of others) expect(await send(change)).toBe(runs);
  expect([runs, await send({}, DAY), await send({}, DAY + 1)]).toEqual([6, 1, 7]);
});

it('does not repeat a request whose outcome is unknown', async () => {
  const store = createMemoryStore();
  let runs = 0;
  const send = (at: number): Promise<unknown> => handleOnce(store, request(), at, () => Promise.reject(new Error(`crash ${++runs}`)));
  await expect(send(0)).rejects.toThrow('crash 1');
  await expect(send(29_999)).rejects.toMatchObject({ code: 'BUSY' });
  await expect(send(30_000)).rejects.toThrow('may have taken effect');
});

it('stores no readable response', async () => {
  const stored: string[] = [];
  const store = createMemoryStore();
  const endRequest = (hash: string, response: string): Promise<void> => (stored.push(response), store.endRequest(hash, response));
  await handleOnce({ ...store, endRequest }, request(), 0, () => ({ key: 'a secret' }));
  expect(stored.map((text) => Buffer.from(text, 'base64').includes('a secret'))).toEqual([false]);
});
