import { beforeAll, expect, it } from 'vitest';

import { swapsCaught } from '#bench/audit/forgeries.ts';
import { honestAnswers } from '#bench/audit/honest-answers.ts';
import { hubFolder, SMOL } from '#tests/support/hub-models.ts';

beforeAll(() => hubFolder(SMOL).then(() => undefined));

it.each([
  [50, 'F16'],
  [50, 'BF16'],
  [100, 'Q8_0'],
] as const)('the audit flags none of %i honest completions of a trained model in %s', async (completions, weights) => {
  expect(await honestAnswers(weights, completions / 2)).toEqual({ completions, falseAlarms: [] });
});

it('the audit flags Q4_K_M weights that are passed off as F16', async () => {
  expect(await swapsCaught('Q4_K_M', 'F16', { count: 12 })).toBe(1);
});
