import * as fc from 'fast-check';
import { afterEach, beforeAll, describe, expect, it } from 'vitest';

import { MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { MAX_JSON_BYTES } from '#gateway/http/limits.ts';
import { corrupted, mutated, nested, oddText, toJson } from '#tests/support/fuzz.ts';

import { EVENTS, ROUTES, type Row } from './matrix.ts';
import { bodyOf, emit, type Outcome, type Request, requestOf, send } from './requests.ts';
import { CHAT, submission } from './samples.ts';
import type { Scene } from './scene.ts';

const CONTENT_TYPES = ['text/plain', 'application/json; charset=latin1', 'multipart/form-data', 'multipart/form-data; boundary=a', ';', ''];
const HEADERS = ['range', 'last-event-id', 'x-corpgrid-keep', 'origin', 'accept', 'content-encoding', 'traceparent', 'anthropic-version'];

const oddParameter = fc.oneof(oddText, fc.constantFrom('1000001', '2147483648', '9007199254740993', '0x10'));

/** The request with one part changed: its body, a path or query parameter, or a header. */
async function variantsOf(valid: Request, row: Row): Promise<fc.Arbitrary<Request>> {
  const { params, query, body } = valid;
  const header = fc.tuple(fc.constantFrom(...HEADERS), oddParameter.map(encode));
  const variants: fc.WeightedArbitrary<Partial<Request>>[] = [
    { weight: 1, arbitrary: header.map(([name, value]) => ({ headers: { [name]: value } })) },
  ];
  const add = (weight: number, arbitrary: fc.Arbitrary<Partial<Request>>): void => void variants.push({ weight, arbitrary });
  for (const index of row.waitsForUnknownIds ? [] : params.keys()) {
    const value = fc.oneof({ weight: 5, arbitrary: oddParameter.map(encode) }, fc.constantFrom('%', '%ed%a0%80', '%ff'));
    add(
      4,
      value.map((odd) => ({ params: params.with(index, odd) })),
    );
  }
  for (const name of Object.keys(query))
    add(
      3,
      oddParameter.map((odd) => ({ query: { ...query, [name]: odd } })),
    );
  if (body instanceof FormData) {
    const encoded = new Response(body);
    const headers = { 'content-type': encoded.headers.get('content-type') ?? '' };
    add(
      12,
      corrupted(await encoded.bytes()).map((bytes) => ({ body: bytes, headers })),
    );
  } else if (valid.method !== 'GET') {
    add(
      body === undefined ? 1 : 16,
      mutated(body).map((value) => ({ body: toJson(value) })),
    );
    add(
      1,
      corrupted(Buffer.from(toJson(body ?? {}).padEnd(8))).map((bytes) => ({ body: bytes })),
    );
    add(
      1,
      fc.constantFrom(...CONTENT_TYPES).map((type) => ({ body: toJson(body ?? {}), headers: { 'content-type': type } })),
    );
  }
  return fc.oneof(...variants).map((change) => ({ ...valid, ...change }));
}

function encode(text: string): string {
  return encodeURIComponent(text.toWellFormed());
}

/** Gives a request its own job id and model name. With those of an earlier run it would end at a conflict. */
function renamed(json: string, valid: unknown): string {
  const { id, name } = (valid ?? {}) as { id?: string; name?: string };
  const unique = id ?? name;
  return unique?.length === 36 ? json.replace(unique, crypto.randomUUID()) : json;
}

function expectNoFailure({ status, text }: Outcome): void {
  expect(status, text.slice(0, 300)).toBeLessThan(500);
}

/** @param runs requests per route without a body; a route with a body gets more, in proportion to its size */
export function badInputSuite(sceneOf: () => Scene, runs: number): void {
  const runsFor = (body: unknown): fc.Parameters<unknown> => ({
    numRuns: runs * Math.ceil(1 + toJson(body).length / 100),
    endOnFailure: true,
  });

  describe('bad input', () => {
    // The jobs that get through are not run.
    beforeAll(() => sceneOf().stopAgent());
    afterEach(() => expect(sceneOf().errors.splice(0), 'errors in the coordinator’s log').toEqual([]));

    // In reverse, so that completions come before the routes that add models with odd names, which no agent here can load.
    it.each(Object.entries(ROUTES).toReversed())('never makes %s fail or hang', async (route, row) => {
      const scene = sceneOf();
      const valid = await requestOf(scene, route, route === 'POST /api/jobs' ? { ...row, body: submission } : row);
      const key = row.access === 'admin' || row.access === 'wholeTenant' ? scene.keys.admin : scene.keys.owner;
      const property = fc.property(await variantsOf(valid, row), async ({ body, ...request }) => {
        expectNoFailure(await send(scene, key, { ...request, body: typeof body === 'string' ? renamed(body, valid.body) : body }));
      });
      await fc.assert(property, runsFor(valid.body));
    });

    it.each(Object.entries(EVENTS))('never makes the socket event %s fail or hang', async (event, row) => {
      const scene = sceneOf();
      const socket = await scene.connect(scene.keys.owner);
      const valid = await bodyOf(scene, row);
      const property = fc.property(mutated(valid), async (payload) =>
        expectNoFailure(await emit(socket, event, renamed(toJson(payload), valid))),
      );
      await fc.assert(property, runsFor(valid));
    });

    it('past the limit of nesting or size is refused with that limit', async () => {
      const scene = sceneOf();
      const post = (pattern: string, body: string): Promise<Outcome> =>
        send(scene, scene.keys.owner, { method: 'POST', pattern, params: [], query: {}, body });
      const tool = (depth: number): string =>
        toJson({ ...CHAT, tools: [{ type: 'function', function: { name: 'a', parameters: { const: nested(depth) } } }] });
      const tooDeep = { status: 400, text: expect.stringContaining(`${MAX_JSON_DEPTH} levels`) as string };
      expect(await post('/v1/chat/completions', tool(MAX_JSON_DEPTH - 5))).toMatchObject({ status: 200 });
      expect(await post('/v1/chat/completions', tool(MAX_JSON_DEPTH - 4))).toEqual(tooDeep);
      expect(await post('/v1/chat/completions', tool(20_000))).toEqual(tooDeep);
      expect(await post('/api/jobs', toJson(nested(20_000, 'object')))).toEqual(tooDeep);
      expect(await emit(await scene.connect(scene.keys.owner), 'submit', toJson(nested(20_000)))).toEqual(tooDeep);
      for (const pattern of ['/api/jobs', '/v1/chat/completions']) {
        expect(await post(pattern, `"${'x'.repeat(MAX_JSON_BYTES)}"`)).toEqual({
          status: 413,
          text: expect.stringContaining('8 MiB') as string,
        });
      }
    });
  });
}
