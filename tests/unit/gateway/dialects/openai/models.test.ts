import { expect, it } from 'vitest';

import { fingerprintOf } from '#gateway/dialects/openai/models.ts';

const fingerprintWith = (sampling?: object): string =>
  fingerprintOf({ model: { sha256: 'a' }, settings: { sampling } } as Parameters<typeof fingerprintOf>[0]);

it('changes a fingerprint only with the sampling that applies at temperature 0', () => {
  expect(fingerprintWith({ temperature: 0.5, topP: 0.9, topK: 4, minP: 0.1 })).toBe(fingerprintWith());
  for (const name of ['frequencyPenalty', 'presencePenalty', 'repetitionPenalty'])
    expect(fingerprintWith({ [name]: 1.5 })).not.toBe(fingerprintWith());
});
