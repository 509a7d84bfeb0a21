import { expect, it } from 'vitest';

import { handBack } from '#agent/session/hand-back.ts';
import { realHost } from '#runtime/host.ts';

it.each([
  { isInUse: false, seconds: 200 },
  { isInUse: true, seconds: 60 },
])('a stopping agent waits for a long save, unless its machine is in use: $isInUse', async ({ isInUse, seconds }) => {
  let now = 0;
  const session = { handBack: async () => ((now += 20_000) < 200_000 ? 'saving' : 'done') };
  await handBack(session, { ...realHost(), clock: { now: () => now } }, true, isInUse);
  expect(now).toBe(seconds * 1_000);
});
