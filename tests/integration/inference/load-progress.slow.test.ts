import { expect, it } from 'vitest';

import { modelOnTrial } from './model-on-trial.ts';

it('the engine reports how much of a model it has loaded', async () => {
  const shares: number[] = [];
  const { model } = await modelOnTrial({}, { onLoadProgress: (share) => void shares.push(share) });
  await model.load();
  expect(shares.some((share) => share > 0 && share < 1)).toBe(true);
  expect(shares).toEqual(shares.toSorted((a, b) => a - b));
});
