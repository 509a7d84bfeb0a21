import { expect, it } from 'vitest';

import { allowsCopies, allowsRepetition } from '#actors/services/scheduling/job-rules.ts';
import { spec } from '#tests/contract/store-scene.ts';

const rulesOf = (changes: object) => [allowsCopies, allowsRepetition].map((rule) => rule({ ...spec({ maxFailures: 1 }), ...changes }));

it('gives work with effects no copy, and no repetition unless it asks for retries', () => {
  expect(rulesOf({})).toEqual([true, true]);
  for (const effects of [{ secrets: ['TOKEN'] }, { network: { allow: ['example.org'] } }, { network: { grid: true } }]) {
    expect(rulesOf(effects)).toEqual([false, false]);
    expect(rulesOf({ ...effects, maxFailures: 2 })).toEqual([false, true]);
  }
});

it('gives entities and interactive calls neither', () => {
  for (const changes of [{ deployment: 'bank' }, { open: { calls: {} } }]) expect(rulesOf(changes)).toEqual([false, false]);
});
