import { describe, expect, it } from 'vitest';

import { distanceBetween } from '#agent/inference/llama-cpp/last-likelihoods.ts';
import { MAX_DEVIATION } from '#agent/inference/llama-cpp/audit/token-deviation.ts';

describe('the distance between log probabilities', () => {
  it('is the root mean square', () => {
    expect(distanceBetween([-1, -2, -3], [-1, -2, -3])).toBe(0);
    expect(distanceBetween([-1, -2], [-1.1, -1.9])).toBeCloseTo(0.1);
    expect(distanceBetween([0, -1, -2, -3], [0, -1, -2, -5])).toBeCloseTo(1);
  });

  it('is large if they cover different tokens or are missing', () => {
    expect(distanceBetween([-1], [-1, -2])).toBe(MAX_DEVIATION);
    expect(distanceBetween([], [])).toBe(MAX_DEVIATION);
    expect(distanceBetween([-1e9], [0])).toBe(MAX_DEVIATION);
  });
});
