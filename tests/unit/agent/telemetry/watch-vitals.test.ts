import { expect, it } from 'vitest';

import { poll, watchVitals } from '#agent/telemetry/watch-vitals.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

it('reports telemetry repeatedly, one reading at a time, until it is stopped', async () => {
  const host = virtualHost(1);
  const received: Vitals[] = [];
  const readings: ((vitals: Vitals) => void)[] = [];
  const end = watchVitals(
    host,
    () => new Promise((resolve) => readings.push(resolve)),
    (vitals) => received.push(vitals),
  );
  await host.advance(30_000);
  expect([readings.length, received.length]).toEqual([1, 0]);
  readings[0]?.({ ...UNKNOWN_VITALS, power: 'battery' });
  await host.advance(30_000);
  expect([readings.length, received.map(({ power }) => power)]).toEqual([2, ['battery']]);
  end();
  readings[1]?.(UNKNOWN_VITALS);
  await host.advance(30_000);
  expect([readings.length, received.length, host.pendingTimers]).toEqual([2, 1, 0]);
});

it.each([
  { takesMs: 30, starts: [500, 1_000, 1_500, 2_000] },
  { takesMs: 300, starts: [500, 1_050, 1_600, 2_150] },
  { takesMs: 520, starts: [500, 1_500] },
])(
  'starts readings of $takesMs ms after a wait of half a period to one period, at a multiple of it if possible',
  async ({ takesMs, starts }) => {
    const host = virtualHost(1);
    const started: number[] = [];
    const origin = Math.ceil(host.clock.now() / 500) * 500;
    await host.advance(origin - host.clock.now() + 123);
    const read = () => {
      started.push(host.clock.now() - origin);
      return new Promise<void>((resolve) => host.scheduler.after(takesMs, resolve));
    };
    const end = poll(host, 500, read, () => {});
    await host.advance(2_200);
    end();
    expect(started).toEqual(starts);
  },
);
