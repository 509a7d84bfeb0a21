import { expect, it } from 'vitest';

import { truncatesOtherwise } from '#agent/inference/task-context.ts';

it.each([
  [200, { context: 256 }, 256, false],
  [200, { context: 256 }, 128, true],
  [200, { context: 128 }, 256, true],
  [100, { context: 256 }, 128, false],
  [200, { context: 256, maxTokens: 128 }, 128, false],
  [200, {}, 128, false],
])('a text of %d bytes with the truncation %j is cut otherwise at %d: %s', (bytes, truncation, contextSize, expected) => {
  const task = { kind: 'embedding', inputs: ['a', 'x'.repeat(bytes)], truncation: { side: 'end', ...truncation } } as const;
  expect(truncatesOtherwise(task, contextSize)).toBe(expected);
});
