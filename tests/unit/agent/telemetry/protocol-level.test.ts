import { expect, it } from 'vitest';

import { featuresOf } from '#actors/device/shared-features.ts';
import { featuresOfLevel, PROTOCOL_LEVEL, REGULAR_INPUTS } from '#contract/agent/protocol-level.ts';
import { largestCapabilities } from '#tests/support/largest-capabilities.ts';

it('keeps the largest hello within the 64 features that released coordinators accept', () => {
  const { features = [], level } = largestCapabilities();
  expect(features.length).toBeLessThanOrEqual(64);
  expect(level).toBe(PROTOCOL_LEVEL);
  expect(features.filter((feature) => featuresOfLevel(level).includes(feature))).toEqual([]);
});

it('gives an agent the features of its level, also if that level is newer than the coordinator', () => {
  const has = (level?: number) => featuresOf({ features: ['batches'], level }).has(REGULAR_INPUTS);
  expect([undefined, 0, 1, PROTOCOL_LEVEL + 5].map(has)).toEqual([false, false, true, true]);
});
