import { expect, it } from 'vitest';

import { deviceExecs } from '#actors/device/device-execs.ts';
import { PoolLimits } from '#actors/device/pool-limits.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';

it.each([
  ['linux', 'too-old'],
  ['win32', 'not-linux'],
  ['darwin', 'not-linux'],
])('sends nothing to a %s agent without the feature, and says why', (os, refusal) => {
  const seen: unknown[] = [];
  const note = (value: unknown): number => seen.push(value);
  const parts = { args: { hello: { capabilities: { os } } }, status: { features: new Set() }, downlink: { send: note } };
  deviceExecs(parts as never).ask({ fence: { epoch: 1, seq: 1 } }, { timeoutMs: 1, resolve: note, reject: note });
  expect(seen).toEqual([{ refusal }]);
});

it('sends a pool’s ban on exec only to an agent that will repeat it', () => {
  const membership = { pools: ['office'], rules: { limits: new Map([['office', { cores: 2, exec: 'forbid' }]]) } };
  const sent: unknown[] = [];
  for (const features of [['exec'], []])
    new PoolLimits(true, UNKNOWN_VITALS, membership as never, new Set(features)).tell((one) => sent.push(one) > 0);
  expect(sent).toEqual([
    { type: 'limits', limits: [{ pool: 'office', cores: 2, exec: 'forbid' }] },
    { type: 'limits', limits: [{ pool: 'office', cores: 2 }] },
  ]);
});
