import { expect, it } from 'vitest';

import { ServedError } from '#agent/inference/http-engine/http-client.ts';
import { StallWatch } from '#agent/inference/http-engine/stall-watch.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const MINUTE = 60_000;
const never = (): Promise<never> => new Promise(() => {});

function watched(probe: () => Promise<unknown>) {
  const host = virtualHost(1);
  const stalls: string[] = [];
  const watch = new StallWatch(host, (reason) => void stalls.push(reason));
  /** Clients that each give up after a minute. */
  async function ask(minutes: number, work = (wait: Promise<void>) => wait): Promise<void> {
    for (let n = 0; n < minutes; n++) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const client = new AbortController();
      const ended = watch.during(probe, () => work(promise), client);
      await host.advance(MINUTE);
      client.abort();
      resolve();
      await ended;
    }
  }
  return { host, watch, stalls, ask };
}

it('a hung server is noticed although each of its requests is cancelled, and its idle time does not count', async () => {
  const { host, stalls, ask } = watched(never);
  await ask(2);
  await host.advance(60 * MINUTE);
  await ask(2);
  expect(stalls).toEqual([]);
  await ask(1);
  expect(stalls).toEqual([expect.stringContaining('produced nothing')]);
  expect(host.pendingTimers).toBe(0);
});

it.each([
  ['answers the probe', () => Promise.resolve()],
  ['refuses the probe as invalid', () => Promise.reject(new ServedError('PROMPT', 'no'))],
])('a slow server that %s stays', async (_title, probe) => {
  const { stalls, ask } = watched(probe);
  await ask(30);
  expect(stalls).toEqual([]);
});

it('a server stays if any request gets output while the probe waits', async () => {
  const { watch, stalls, ask } = watched(never);
  for (let n = 0; n < 5; n++) {
    await ask(4);
    watch.onOutput();
  }
  expect(stalls).toEqual([]);
});

it('the time in which a request waits for its client does not count', async () => {
  const { watch, stalls, ask } = watched(never);
  await ask(30, (wait) => watch.paused(wait));
  expect(stalls).toEqual([]);
});
