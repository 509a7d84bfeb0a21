import { GgmlType, type Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { type RoundingOptions, unexplained } from '#agent/inference/llama-cpp/audit/audit-rounding.ts';
import type { Row, Sequence } from '#agent/inference/llama-cpp/sequence.ts';

const OPTIONS = {
  loaded: { options: { contextSize: 512 }, model: { fileInsights: { dominantTensorType: GgmlType.Q8_0 } } },
  rounds: { take: (_rows: number, work: () => unknown) => work() },
  cancelled: new AbortController().signal,
} as unknown as RoundingOptions;

const counting = (length: number): Token[] => Array.from({ length }, (_, n) => (n + 1) as Token);

/** Holds the tokens 1 to `length`. In a batch of 64 rows, the logits after a token are off by that token's noise. */
function noisySequence(length: number, noise: Readonly<Record<number, number>>): Sequence & { readonly batches: number[] } {
  const tokens = counting(length);
  const batches: number[] = [];
  const sequence = {
    tokens,
    batches,
    get length() {
      return tokens.length;
    },
    truncate: async (kept: number) => void tokens.splice(kept),
    async predict(rows: readonly Row[]) {
      batches.push(rows.length);
      tokens.push(...rows.map(({ token }) => token));
      return rows.map(({ token, read }) => {
        const off = rows.length < 64 ? 0 : (noise[token] ?? 0);
        return read && { distribution: new Map([off, -off].map((logit, id) => [id, Math.exp(logit) / 4])) };
      });
    },
  };
  return sequence as unknown as Sequence & typeof sequence;
}

it.each([10, 64, 200])('does not hold a deviation against a device where the model itself is noisy, after %i tokens', async (length) => {
  const sequence = noisySequence(length, { [length - 2]: 0.1 });
  expect(await unexplained('place', [0.1, 0.4, 0, 0], sequence, OPTIONS)).toEqual([0, 0, 0, 0]);
  expect(sequence.tokens).toEqual(counting(length));
});

it('reports a deviation that is far above the noise of its own position', async () => {
  const sequence = noisySequence(100, { 98: 0.5, 99: 0.01, 100: 0.5 });
  expect(await unexplained('place', [0, 0.4, 0], sequence, OPTIONS)).toEqual([0, expect.closeTo(0.2), 0]);
});

it('computes nothing for a deviation within the fixed tolerance, or for one that no noise explains', async () => {
  const sequence = noisySequence(100, { 99: 1, 100: 1 });
  expect(await unexplained('place', [3, 0.2], sequence, OPTIONS)).toEqual([expect.closeTo(2.8), 0]);
  expect(sequence.batches).toEqual([]);
});

it('measures once for a completion that is wrong at every position', async () => {
  const sequence = noisySequence(100, {});
  await unexplained('place', Array<number>(30).fill(0.5), sequence, OPTIONS);
  expect(sequence.batches).toEqual([64, 32, 32]);
});
