import { describe, expect, it } from 'vitest';

import { AttemptSpeed } from '#actors/generation/attempt-speed.ts';
import { modelFit } from '#actors/model-pool/model-fit.ts';
import { RecentSpeeds, speedOf } from '#actors/model-pool/recent-speeds.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';

describe('the speed of a model', () => {
  it('leaves the wait for the first token out of the tokens per second', () => {
    const speed = new AttemptSpeed(0);
    expect(speed.sample).toBeUndefined();
    speed.output(5_000, 2, 1_000);
    expect(speed.sample).toEqual({ firstTokenMs: 4_000, tokensPerSecond: null });
    speed.output(7_000, 42, null);
    expect(speed.sample).toEqual({ firstTokenMs: 4_000, tokensPerSecond: 20 });
  });

  it('is the median of the last 100 samples within 15 minutes, and unknown without any', () => {
    const recent = new RecentSpeeds();
    for (let n = 1; n <= 110; n++) recent.add({ device: 'a', tokensPerSecond: n, firstTokenMs: n === 110 ? 7 : null }, n);
    expect(speedOf(recent.at(200))).toEqual({ samples: 100, tokensPerSecond: 60.5, firstTokenMs: 7 });
    expect(speedOf(recent.at(16 * 60_000))).toEqual({ samples: 0, tokensPerSecond: null, firstTokenMs: null });
  });
});

describe('the fit of a model', () => {
  const machine = (name: string, memoryBytes: number, gpuBytes = 0, offloadBytes = 0) => ({
    device: name,
    name,
    memoryBytes: memoryBytes * 1024 ** 3,
    gpuBytes: gpuBytes * 1024 ** 3,
    offloadBytes: offloadBytes * 1024 ** 3,
  });

  const MODEL = { size: 1, header: inventHeader() };

  it('has a plan for a split only if no device holds the model', () => {
    const backends = [{ engine: null, freeBytes: 3 * 1024 ** 3, bytesPerSecond: 20e9 }];
    const small = ['a', 'b', 'c'].map((name) => ({ ...machine(name, 3), backends }));
    expect(modelFit(MODEL, 64, DEFAULT_SETTINGS, small).split).toMatchObject({
      stages: [{ from: 0 }, { to: 32 }],
      expectedTokensPerSecond: expect.closeTo(4.3, 1),
    });
    expect(modelFit(MODEL, 64, DEFAULT_SETTINGS, [...small, machine('large', 10)]).split).toBeUndefined();
  });

  it('lists the best devices first, and counts those that it does not list', () => {
    const small = Array.from({ length: 150 }, (_, n) => machine(`small-${n}`, 4));
    const fit = modelFit(MODEL, 64, DEFAULT_SETTINGS, [...small, machine('cpu', 10), machine('mixed', 4, 2, 6), machine('gpu', 4, 10)]);
    expect(fit.counts).toEqual({ gpu: 1, offload: 1, memory: 1, none: 150 });
    expect(fit.devices.slice(0, 4).map(({ name }) => name)).toEqual(['gpu', 'mixed', 'cpu', 'small-0']);
    expect(fit.devices).toHaveLength(100);
  });
});
