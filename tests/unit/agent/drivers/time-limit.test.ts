import { expect, it, vi } from 'vitest';

import { createTimeLimit } from '#agent/drivers/time-limit.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

it('a time limit counts neither a suspension nor a sleep that the clock includes', async () => {
  const [host, passed] = [virtualHost(1), vi.fn()];
  let sleptMs = 0;
  const clock = { now: () => host.clock.now() + sleptMs, wall: () => host.clock.wall() };
  const limit = createTimeLimit({ scheduler: host.scheduler, clock }, 105_000, passed);
  limit.run();
  await host.advance(100_000);
  limit.stop();
  await host.advance(86_400_000);
  limit.run();
  sleptMs = 8 * 3_600_000;
  await host.advance(5_000);
  expect(limit.seconds()).toBe(100);
  await host.advance(4_999);
  expect(passed).not.toHaveBeenCalled();
  await host.advance(1);
  expect(passed).toHaveBeenCalledOnce();
});
