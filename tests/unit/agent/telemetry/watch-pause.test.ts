import { expect, it } from 'vitest';

import { watchPause } from '#agent/telemetry/watch-pause.ts';
import { type Pause, UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

it('reports a pause or a resume within half a second, however slow the sensors are', async () => {
  const host = virtualHost(1);
  const away: Vitals = { ...UNKNOWN_VITALS, owner: 'away' };
  let paused: Pause | null = null;
  let sense = (_vitals: Vitals): void => {};
  const heard: Vitals[] = [];
  const sensors = (tell: (vitals: Vitals) => void): (() => void) => {
    sense = tell;
    return () => (sense = () => {});
  };
  const end = watchPause(host, { sensed: away, paused, sensors, read: async () => paused })((vitals) => heard.push(vitals));
  await host.advance(10_000);
  expect(heard).toEqual([]);
  paused = { until: 60_000 };
  await host.advance(500);
  expect(heard).toEqual([{ ...away, owner: 'present', paused }]);
  sense({ ...away, power: 'battery' });
  expect(heard.at(-1)).toEqual({ ...away, power: 'battery', owner: 'present', paused });
  paused = null;
  await host.advance(500);
  expect(heard.slice(2)).toEqual([{ ...away, power: 'battery' }]);
  end();
  expect(host.pendingTimers).toBe(0);
});
