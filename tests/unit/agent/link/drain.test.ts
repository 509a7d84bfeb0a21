import { expect, it } from 'vitest';

import { createDrain } from '#agent/link/drain.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

it.each([
  [120, true, 70],
  [35, true, 0],
  [120, false, 110],
  [8, false, 4],
])('a drain of %i s (with a handler: %s) asks for checkpoints after %i s', async (grace, hasHandler, seconds) => {
  const host = virtualHost(1);
  const [start, times] = [host.clock.now(), [] as number[]];
  const record = (): void => void times.push(Math.round((host.clock.now() - start) / 1_000));
  createDrain({
    now: () => host.clock.now(),
    after: (ms, run) => host.scheduler.after(ms, run),
    unfinished: () => 1,
    hasHandler: () => hasHandler,
    close: record,
    release: record,
    drained: () => expect.unreachable(),
  }).begin(grace * 1_000);
  await host.advance(200_000);
  expect(times).toEqual([seconds, grace]);
});
