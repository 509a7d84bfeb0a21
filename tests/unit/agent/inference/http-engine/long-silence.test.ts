import { expect, it } from 'vitest';

import { LIMITS } from '#agent/inference/host-options.ts';
import { tolerateSilence } from '#agent/inference/http-engine/long-silence.ts';
import { createWatchdog } from '#agent/inference/watchdog.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

/** A request that gets no response, under the engine's watchdog. */
function silentRequest(ping: () => Promise<unknown>) {
  const host = virtualHost(1);
  const state = { tripped: false };
  const watchdog = createWatchdog(host, LIMITS.silenceMs, () => void (state.tripped = true));
  watchdog.arm();
  const response = Promise.withResolvers<void>();
  const ended = tolerateSilence({ host, ping }, { onProgress: () => watchdog.feed() }, () => response.promise);
  return { host, state, end: () => (response.resolve(), ended) };
}

it('a server that takes more than a minute to load its model does not trip the watchdog', async () => {
  const { host, state, end } = silentRequest(async () => {});
  await host.advance(300_000);
  expect(state.tripped).toBe(false);
  await host.advance(LIMITS.silenceMs);
  expect(state.tripped).toBe(true);
  await end();
  expect(host.pendingTimers).toBe(0);
});

it('a frozen server trips the watchdog in the usual time', async () => {
  const { host, state, end } = silentRequest(() => new Promise(() => {}));
  await host.advance(LIMITS.silenceMs);
  expect(state.tripped).toBe(true);
  await end();
});
