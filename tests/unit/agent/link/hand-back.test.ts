import { expect, it } from 'vitest';

import { handBack } from '#agent/link/hand-back.ts';
import { realHost } from '#runtime/host.ts';

it.each([
  { steps: ['saving'], mayDeliver: true, pollSeconds: 600, seconds: 6_000 },
  { steps: ['delivering-session'], mayDeliver: true, pollSeconds: 600, seconds: 1_800 },
  { steps: ['saving', 'saving-briefly'], mayDeliver: true, pollSeconds: 20, seconds: 200 },
  { steps: ['saving-briefly'], mayDeliver: true, pollSeconds: 20, seconds: 60 },
  { steps: ['saving-briefly'], mayDeliver: false, pollSeconds: 20, seconds: 20 },
])(
  'a stopping agent gives a long save $seconds s of its clock in the steps $steps',
  async ({ steps, mayDeliver, pollSeconds, seconds }) => {
    let polls = 0;
    const session = { handBack: async () => (++polls < 10 ? steps[polls % steps.length] : 'done') };
    await handBack(session, { ...realHost(), clock: { now: () => polls * pollSeconds * 1_000 } }, mayDeliver);
    expect(polls * pollSeconds).toBe(seconds);
  },
);
