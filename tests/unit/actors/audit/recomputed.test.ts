import { expect, it } from 'vitest';

import { SAME_ENGINE_TOLERANCE } from '#actors/audit/judgement.ts';
import { compareAnswer } from '#actors/audit/recomputed.ts';
import { textDigestOf } from '#contract/receipts/answer-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';

const prompt = 'ab'.repeat(32);
const SEEN = {
  tokens: [1, 2],
  textBefore: 'A',
  text: ' lamp',
  outcome: 'length',
  contextSize: 64,
  request: { sampling: { maxTokens: 2 } },
};
const RECOMPUTED = { gaps: [0, 0, 0], prompt, texts: [textDigestOf('A', sha256), textDigestOf(' lamp', sha256)], tokens: 10 } as const;

const compare = (seen: object, recomputed: object = {}) =>
  compareAnswer({ ...SEEN, ...seen } as never, { prompt } as never, { ...RECOMPUTED, ...recomputed }, SAME_ENGINE_TOLERANCE);

it('an auditor confirms a completion only with its own tokens, their text and the full length', () => {
  const longer = { request: { sampling: { maxTokens: 3 } } };
  for (const { right, doubt } of [compare({}), compare(longer, { tokens: 64 })]) expect([right, doubt]).toEqual([true, undefined]);
  expect(compare({}, { gaps: [0, 5, 0] })).toMatchObject({ right: false });
  expect(compare({ text: 'Pay.' })).toEqual({ right: false, why: 'its text does not match its tokens' });
  expect(compare({ textBefore: 'Pay.' }).doubt).toContain('the beginning of its text does not match');
  expect(compare(longer).doubt).toContain('cut off before its limit');
});

it('an auditor that reports no digests of the text does not confirm it', () => {
  expect(compare({}, { texts: undefined }).right).toBe(false);
});
