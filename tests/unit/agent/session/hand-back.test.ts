import { expect, it } from 'vitest';

import { handBack } from '#agent/session/hand-back.ts';
import { realHost } from '#runtime/host.ts';

it.each([
  { steps: ['saving'], mayDeliver: true, seconds: 200 },
  { steps: ['saving', 'saving-briefly'], mayDeliver: true, seconds: 200 },
  { steps: ['saving-briefly'], mayDeliver: true, seconds: 60 },
  { steps: ['saving-briefly'], mayDeliver: false, seconds: 20 },
])('a stopping agent gives a long save $seconds s of its clock in the steps $steps', async ({ steps, mayDeliver, seconds }) => {
  let polls = 0;
  const session = { handBack: async () => (++polls < 10 ? steps[polls % steps.length] : 'done') };
  await handBack(session, { ...realHost(), clock: { now: () => polls * 20_000 } }, mayDeliver);
  expect(polls * 20).toBe(seconds);
});
