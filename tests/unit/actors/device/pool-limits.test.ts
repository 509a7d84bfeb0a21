import { expect, it } from 'vitest';

import { PoolLimits } from '#actors/device/pool-limits.ts';
import type { ToAgent } from '#contract/agent/agent-link.ts';
import type { MachineLimits } from '#contract/agent/machine-limits.ts';
import { type Membership, NO_RULES, UNPOOLED } from '#contract/pools/pool-rules.ts';

import { VITALS } from './scene.ts';

const MONDAY_NOON = new Date(2026, 5, 1, 12).getTime();
const NIGHTS = { cores: 2, hours: '19:00-07:00', ownerAny: 'forbid' } as const;
const inOffice = (limits: MachineLimits): Membership => ({
  pools: ['office'],
  rules: { ...NO_RULES, limits: new Map([['office', limits]]) },
});

it('sends an agent its pool’s limits once, and leaves the hours to its clock when it has repeated them', () => {
  const sent: ToAgent[] = [];
  const send = (message: ToAgent): boolean => sent.push(message) > 0;
  const limits = new PoolLimits({ ...VITALS, limits: [{ cores: 1 }] }, inOffice(NIGHTS));
  limits.tell(send);
  limits.tell(send);
  const repeated = { ...VITALS, limits: [{ cores: 1 }, { ...NIGHTS, pool: 'office' }] };
  expect(limits.vitals(MONDAY_NOON)).toMatchObject({ limits: repeated.limits, outsideHours: true });
  expect([limits.beat(repeated, MONDAY_NOON), limits.beat(undefined, MONDAY_NOON)]).toEqual([repeated, undefined]);
  limits.assign(UNPOOLED);
  limits.tell(send);
  expect(limits.vitals(MONDAY_NOON).limits).toEqual([{ cores: 1 }]);
  expect(sent).toEqual([[repeated.limits[1]], []].map((sets) => ({ type: 'limits', limits: sets })));
});

it('applies a pool’s limits itself until the agent has repeated them', () => {
  const limits = new PoolLimits(VITALS, inOffice(NIGHTS));
  expect(limits.beat(undefined, MONDAY_NOON)).toMatchObject({ outsideHours: true });
  const closes = { at: MONDAY_NOON + 19 * 3_600_000, until: MONDAY_NOON + 31 * 3_600_000 };
  expect(limits.beat(undefined, MONDAY_NOON + 8 * 3_600_000)).toEqual({ ...VITALS, closes, limits: [{ ...NIGHTS, pool: 'office' }] });
});
