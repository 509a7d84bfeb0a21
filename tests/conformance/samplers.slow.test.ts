import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { call } from '#tests/integration/gateway/visitors.ts';

import { BABBLER, startConformanceGrid, type ConformanceGrid } from './conformance-grid.ts';

/**
 * Samples follow the model's distribution: Pearson's chi-square test of first tokens against the softmax that the same model reports,
 * truncated and scaled as requested. Seeds are fixed, so the test is deterministic.
 *
 * A request for log-probabilities uses our own sampler, and any other the engine's. With the latter the client sees only the text, so
 * tokens are identified by their text for both.
 */

const DRAWS = 1_024;
const CHOICES = 128;
const KEPT = 12;

/** The value that chi-square exceeds once in a thousand, by degrees of freedom (Wilson and Hilferty's approximation). */
function critical(freedom: number): number {
  const z = 3.0902;
  return freedom * (1 - 2 / (9 * freedom) + z * Math.sqrt(2 / (9 * freedom))) ** 3;
}

interface Choice {
  readonly message: { readonly content: string };
  readonly logprobs: { readonly content: readonly { top_logprobs: { token: string; logprob: number }[] }[] };
}

let under: ConformanceGrid;
let likely: { token: string; logprob: number }[];

beforeAll(async () => {
  under = await startConformanceGrid();
  const [choice] = await ask({ temperature: 0, logprobs: true, top_logprobs: 20 });
  // The first word's space is not shown.
  likely = (choice?.logprobs.content[0]?.top_logprobs ?? []).map(({ token, logprob }) => ({ token: token.trimStart(), logprob }));
  expect(new Set(likely.map(({ token }) => token)).size).toBe(20);
});
afterAll(() => under.end());

async function ask(options: object): Promise<Choice[]> {
  const body = { model: BABBLER, messages: [{ role: 'user', content: 'hi' }], max_tokens: 1, ...options };
  const { status, body: answered } = await call(under.grid.url, 'POST', '/v1/chat/completions', { key: under.key, body });
  expect(status, JSON.stringify(answered)).toBe(200);
  return answered['choices'] as Choice[];
}

describe.each([
  ['our own sampler', true],
  ['the engine', false],
])('samples of %s', (_who, logprobs) => {
  async function drawn(options: object): Promise<Map<string, number>> {
    const counts = new Map<string, number>();
    for (let round = 0; round < DRAWS / CHOICES; round++) {
      for (const { message } of await ask({ n: CHOICES, seed: 1_000 + round, logprobs, ...options }))
        counts.set(message.content, (counts.get(message.content) ?? 0) + 1);
    }
    return counts;
  }

  /** Only the kept tokens occur, with the expected frequencies. */
  function expectSoftmax(
    counts: ReadonlyMap<string, number>,
    kept: readonly { token: string; logprob: number }[],
    temperature: number,
  ): void {
    const weights = kept.map(({ logprob }) => Math.exp(logprob / temperature));
    const sum = weights.reduce((total, weight) => total + weight, 0);
    const outsiders = [...counts.keys()].filter((token) => kept.every((each) => each.token !== token));
    expect(outsiders).toEqual([]);
    let square = 0;
    kept.forEach(({ token }, at) => {
      const expected = (DRAWS * (weights[at] ?? 0)) / sum;
      square += ((counts.get(token) ?? 0) - expected) ** 2 / expected;
    });
    expect(square).toBeLessThan(critical(kept.length - 1));
  }

  for (const temperature of [1, 0.6, 1.7]) {
    it(`follow the softmax at temperature ${temperature}, among the ${KEPT} likeliest tokens`, async () => {
      expectSoftmax(await drawn({ temperature, top_k: KEPT }), likely.slice(0, KEPT), temperature);
    });
  }

  it('follow the softmax of all tokens when nothing is truncated', async () => {
    const kept = likely.slice(0, KEPT);
    const counts = await drawn({ temperature: 1 });
    const own = kept.map(({ token }) => [token, counts.get(token) ?? 0] as const);
    const others = own.reduce((left, [, count]) => left - count, DRAWS);
    const rest = { token: 'any other', logprob: Math.log(kept.reduce((left, { logprob }) => left - Math.exp(logprob), 1)) };
    expectSoftmax(new Map([...own, [rest.token, others]]), [...kept, rest], 1);
  });

  it('stay in the nucleus of top_p', async () => {
    // The engine applies top_k first, and top_p to the remaining tokens.
    const all = likely.slice(0, KEPT);
    const sum = all.reduce((total, { logprob }) => total + Math.exp(logprob), 0);
    let share = 0;
    const size = all.findIndex(({ logprob }) => (share += Math.exp(logprob) / sum) > 0.85) + 1;
    expect(size).toBeGreaterThan(2);
    expectSoftmax(await drawn({ temperature: 1, top_k: KEPT, top_p: 0.85 }), all.slice(0, size), 1);
  });

  it('stay within min_p of the likeliest', async () => {
    const best = likely[0]?.logprob ?? 0;
    // The threshold lies between two tokens, so that rounding cannot change the result.
    const limit = ((likely[5]?.logprob ?? 0) + (likely[6]?.logprob ?? 0)) / 2;
    const kept = likely.filter(({ logprob }) => logprob > limit);
    expectSoftmax(await drawn({ temperature: 1, min_p: Math.exp(limit - best) }), kept, 1);
  });

  it('do not fit the distribution of another temperature', async () => {
    const counts = await drawn({ temperature: 1.7, top_k: KEPT });
    expect(() => expectSoftmax(counts, likely.slice(0, KEPT), 0.6)).toThrow();
  });
});
