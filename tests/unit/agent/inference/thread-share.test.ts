import { expect, it } from 'vitest';

import { threadShare } from '#agent/inference/thread-share.ts';

it('models share the processor, and leave half of it to the machine’s user', () => {
  const shares = (cores: number, alone: number, isInUse: boolean): number[] =>
    [1, 2, 3, 20].map((models) => threadShare({ cores, alone, models, isInUse }));
  expect(shares(16, 8, false)).toEqual([8, 7, 5, 1]);
  expect(shares(16, 8, true)).toEqual([8, 4, 2, 1]);
  expect(shares(8, 7, true)).toEqual([4, 2, 1, 1]);
  expect(shares(8, 8, false)).toEqual([8, 4, 2, 1]);
  expect(shares(1, 1, true)).toEqual([1, 1, 1, 1]);
});
