import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { z } from 'zod';

import { readFromAgent, readToAgent } from '#contract/agent/agent-link-readers.ts';
import { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';

const generation = '00000000-0000-4000-8000-000000000001';
const fence = { epoch: 1, seq: 2 };
const sampling = { maxTokens: 5, temperature: 0, topP: 1, seed: 1, stop: [], logitBias: [{ token: 3, bias: -100 }] };

const CASES = [
  [FromAgent, readFromAgent, { type: 'tokens', generation, from: 0, tokens: [1, 0x7fff_ffff], text: 'a' }],
  [FromAgent, readFromAgent, { type: 'beat', load: 0.5, memoryFreeBytes: 1, running: 0 }],
  [FromAgent, readFromAgent, { type: 'attemptFailed', fence, job: generation, shard: 0, reason: 'no', cause: { code: 'other' } }],
  [FromAgent, readFromAgent, { type: 'values', generation, from: 0, vectors: [Uint8Array.of(1, 2, 3, 4)] }],
  [ToAgent, readToAgent, { type: 'voteSettled', fence, outcome: 'accepted' }],
  [ToAgent, readToAgent, { type: 'generate', generation, model: 'm', messages: [{ role: 'user', content: 'hi' }], sampling }],
] as const;

const odd = fc.oneof(
  fc.jsonValue(),
  fc.double(),
  fc.uuid(),
  fc.constantFrom(undefined, [-1], [0.5], [2 ** 31], 2 ** 53, new Uint8Array(1)),
);

/** The value itself, or with one place in it changed, added or left out. */
function changed(value: unknown): fc.Arbitrary<unknown> {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return fc.oneof(fc.constant(value), odd);
  if (Array.isArray(value)) return fc.oneof(odd, fc.tuple(...value.map(changed)));
  const fields = Object.entries(value);
  return fc.oneof(
    odd.map((more) => ({ ...value, more })),
    fc.subarray(fields, { minLength: fields.length - 1 }).map(Object.fromEntries),
    ...fields.map(([name, field]) => changed(field).map((other) => ({ ...value, [name]: other }))),
  );
}

it.each(CASES.map(([schema, read, sound]) => ({ schema, read, sound })))(
  'validates variations of a $sound.type as its schema does',
  async ({ schema, read, sound }) => {
    expect(read(sound)).toEqual(sound);
    await fc.assert(
      fc.property(changed(sound), (message) => {
        const { success, data } = schema.safeParse(message);
        if (success) expect(read(message)).toStrictEqual(data);
        else expect(() => read(message)).toThrow(z.ZodError);
      }),
      { numRuns: 1_000, seed: 20260106 },
    );
  },
);

it('has only schemas that zod can compile, since others silently fall back to slow parsing', () => {
  for (const schema of [FromAgent, ToAgent]) expect(() => z.compile(schema, { strict: true })).not.toThrow();
});
