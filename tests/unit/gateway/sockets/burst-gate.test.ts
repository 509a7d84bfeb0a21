import { expect, it } from 'vitest';

import { burstGate } from '#gateway/sockets/burst-gate.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

it('passes a single caller at once, and the callers of a burst together at the end of each interval', async () => {
  const host = virtualHost(1);
  const gate = burstGate(host, 50);
  const start = host.clock.now();
  const passed: number[] = [];
  for (const at of [0, 10, 40, 60, 99, 300]) {
    await host.advance(start + at - host.clock.now());
    void gate().then(() => passed.push(host.clock.now() - start));
    await host.advance(0);
  }
  expect(passed).toEqual([0, 50, 50, 100, 100, 300]);
});
