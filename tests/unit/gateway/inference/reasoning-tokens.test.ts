import { expect, it } from 'vitest';

import { ReasoningTokens } from '#gateway/inference/reasoning-tokens.ts';

function counted(pieces: readonly (readonly [text: string, tokens: number])[], all: number): number {
  const thoughts = new ReasoningTokens();
  for (const [text, tokens] of pieces) thoughts.add(text, tokens);
  return thoughts.of(all);
}

it('reasoning tokens are counted separately from text tokens', () => {
  expect(counted([['<think>Two', 2], [' and', 1], ['', 1], [' two.', 2], ['</think>', 1], ['Four', 1], ['.', 1]], 9)).toBe(7); // prettier-ignore
  expect(counted([['Four', 1], [' <think>', 3]], 4)).toBe(0); // prettier-ignore
});

it('a mixed piece is divided by its characters, as is the output of an engine that reports no tokens', () => {
  expect(counted([['<think>a</think>0123456789abcdef', 8]], 8)).toBe(4);
  expect(counted([['<think>a</think>', 0], ['0123456789abcdef', 0]], 100)).toBe(50); // prettier-ignore
});
