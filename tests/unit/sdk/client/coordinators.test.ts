import type { ServerResponse } from 'node:http';

import { expect, it, vi } from 'vitest';

import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { Coordinators } from '#sdk/client/coordinators.ts';
import { createGridClient, TIMERS } from '#sdk/client/grid-client.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';

it('does not end a slow read for a failed check when no other coordinator is left to try', async () => {
  const first = await scriptedHttp({ '/api/keys': json({}, 503, { [STANDBY_HEADER]: '1' }), '/readyz': json({}) });
  let slow: ServerResponse | undefined;
  let checks = 0;
  const busy = await scriptedHttp({
    '/api/keys': (response) => void (slow = response),
    '/readyz'(response) {
      if (slow !== undefined && ++checks === 2) slow.end('[]');
      response.writeHead(503).end();
    },
  });
  // Only the checks are due, not the request's own timeout.
  const scheduler: typeof TIMERS = { after: (ms, run) => TIMERS.after(ms < 60_000 ? 10 : ms, run) };
  const client = createGridClient({ url: `${first.url},${busy.url}`, key: 'cg_test', scheduler });
  expect(await client.get('/api/keys')).toEqual([]);
});

it('gives up a stream of a coordinator that answers no check only when its bytes have stopped', async () => {
  const host = virtualHost(1);
  const coordinators = new Coordinators(['http://one.invalid', 'http://two.invalid'], host.scheduler);
  vi.spyOn(coordinators, 'leaveIfUnready').mockResolvedValue('silent');
  const end = host.clock.now() + 60_000;
  const giveUp = vi.fn<() => void>();
  coordinators.watch('http://one.invalid', false, giveUp, () => Math.min(host.clock.now(), end));
  await host.advance(60_000);
  expect(giveUp).not.toHaveBeenCalled();
  await host.advance(10_000);
  expect(giveUp).toHaveBeenCalledOnce();
});
