import { expect, it } from 'vitest';

import { featuresOf } from '#actors/device/shared-features.ts';

it('agents share a feature set only if their features are equal', () => {
  const first = featuresOf({ features: ['drain', 'batches'] });
  expect(featuresOf({ features: ['drain', 'batches'] })).toBe(first);
  expect([...featuresOf({ features: ['drain,batches'] })]).toEqual(['drain,batches']);
  expect(featuresOf({}).size).toBe(0);
});

it('agents with ever new features do not grow the cache', () => {
  const first = featuresOf({ features: ['drain'] });
  for (let n = 0; n < 256; n++) featuresOf({ features: [String(n)] });
  expect(featuresOf({ features: ['drain'] })).not.toBe(first);
});
