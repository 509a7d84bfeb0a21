import Fastify from 'fastify';
import { expect, it, onTestFinished, vi } from 'vitest';

import { limitBodies } from '#gateway/http/limits.ts';
import { checkedPayload } from '#sdk/deployments/call-payload.ts';

const nested = (levels: number): string => '['.repeat(levels) + ']'.repeat(levels);

it.each([
  ['a key __proto__', '{"a":[{"__proto__":1}]}', false],
  ['constructor.prototype', '{"constructor":{"prototype":1}}', false],
  ['these names elsewhere', '{"constructor":"__proto__","prototype":1}', true],
  ['197 levels', nested(197), true],
  ['198 levels', nested(198), false],
])('a payload with %s is refused before it is sent if the gateway would refuse its whole request', async (_, json, isTaken) => {
  const app = Fastify();
  onTestFinished(() => app.close());
  limitBodies(app);
  app.post('/', async () => 'taken');
  const headers = { 'content-type': 'application/json' };
  const { body } = await app.inject({ method: 'POST', url: '/', headers, body: `{"calls":[{"payload":${json}}]}` });
  const outcome = await Promise.resolve(JSON.parse(json))
    .then(checkedPayload)
    .catch((error: unknown) => error);
  expect(body === 'taken').toBe(isTaken);
  expect(outcome).toMatchObject(isTaken ? { length: json.length } : { code: 'BAD_REQUEST', path: 'payload' });
});

it('warns once of each kind of value that JSON changes, and keeps the encoding', () => {
  const warnings = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => warnings.mockRestore());
  checkedPayload({
    list: [1, 'a', null],
    left: undefined,
    point: new (class Point {
      x = 1;
    })(),
  });
  expect(warnings).not.toHaveBeenCalled();
  const given = { end: new Date(0), bytes: new Uint8Array([7]), values: [NaN, NaN, undefined] };
  for (const _ of [1, 2])
    expect(checkedPayload(given).payload).toEqual({ end: '1970-01-01T00:00:00.000Z', bytes: { 0: 7 }, values: [null, null, null] });
  expect(warnings.mock.calls.map(([text]) => String(text).split(',')[0])).toEqual([
    'a value of type Date at "end" arrives as text',
    'a value of type Uint8Array at "bytes" arrives as a plain value',
    'NaN at "0" arrives as null',
    'undefined at "2" arrives as null',
  ]);
});
