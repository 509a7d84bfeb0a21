import type { FastifyRequest } from 'fastify';
import { expect, it } from 'vitest';

import { handlingOnce } from '#gateway/http/repeated-requests.ts';
import type { Clock } from '#runtime/actor/host.ts';

it('handles a request once for ten minutes, unless it failed or its caller, key, URL or body differs', async () => {
  let now = 0;
  let runs = 0;
  const once = handlingOnce({ now: () => now } as Clock);
  function send(change: object = {}, keyId = 'ann', handle = (): unknown => ++runs): unknown {
    return once({ headers: { 'idempotency-key': 'a' }, url: '/a', body: { n: 1 }, ...change } as FastifyRequest, keyId, handle);
  }
  await expect(send({}, 'ann', () => Promise.reject(new Error('refused')))).rejects.toThrow('refused');
  expect(await Promise.all([send(), send()])).toEqual([1, 1]);
  const others = [send({}, 'ben'), send({ url: '/b' }), send({ body: { n: 2 } }), send({ headers: {} }), send({ headers: {} })];
  expect(await Promise.all(others)).toEqual([2, 3, 4, 5, 6]);
  now = 599_999;
  expect(await send()).toBe(1);
  now = 600_000;
  expect(await send()).toBe(7);
});
