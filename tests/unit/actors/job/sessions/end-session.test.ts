import { setImmediate as settled } from 'node:timers/promises';

import { expect, it } from 'vitest';

import { endSession } from '#actors/job/sessions/end-session.ts';
import type { JobParts } from '#actors/job/job-parts.ts';
import { manualTiming } from '#tests/support/manual-timing.ts';

it('a cancelled session is not given up while its agent may still reconnect', async () => {
  const timing = manualTiming(0);
  const pipe = (work: Promise<unknown>, then: (result: unknown) => void) => void work.then((value) => then({ ok: true, value }));
  const attemptsOf = async () => [{ state: timing.now() <= 60_000 ? 'leased' : 'expired' }];
  const parts = {
    context: { ...timing, clock: timing, pipe },
    args: { services: { store: { attemptsOf } } },
    job: { row: { id: 'job', spec: { limits: {} } }, shards: { isComplete: false } },
    shards: { endSession: async () => false },
  };
  const givenUpAt: number[] = [];
  endSession(parts as unknown as JobParts, () => void givenUpAt.push(timing.now()));
  for (; timing.now() < 90_000; await settled()) timing.advance(1_000);
  expect(givenUpAt).toEqual([65_000]);
});
