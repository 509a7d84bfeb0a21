import { describe, expect, it } from 'vitest';

import { HeldAttempts } from '#actors/device/attempts/held-attempts.ts';
import { withSystem } from '#tests/support/actors.ts';

import { session } from './scene.ts';

const attempt = (seq: number) => ({ fence: { epoch: 1, seq }, job: 'job', index: seq });
const [RUNNING, VOTED] = [attempt(1), attempt(2)];

describe('a job that finds leases without votes', () => {
  it('asks the agent to resend the acknowledged votes, after their acknowledgement', async () => {
    await withSystem(async (stage) => {
      const { device, sent } = session(stage, { held: [RUNNING, VOTED] });
      await stage.host.settle();
      sent.length = 0;
      device.votesAccepted([VOTED.fence]);
      device.recall([RUNNING.fence, VOTED.fence]);
      await stage.host.advance(100);
      const fences = [VOTED.fence];
      expect(sent).toEqual([
        { type: 'votesAccepted', fences },
        { type: 'recall', fences },
      ]);
    });
  });
});

it('a vote that was recalled twice is not treated as a replay', () => {
  const attempts = new HeldAttempts([]);
  attempts.recalled([VOTED.fence]);
  attempts.recalled([VOTED.fence]);
  expect([VOTED, VOTED, RUNNING].map(({ fence }) => attempts.isRepeated(fence, 'signed'))).toEqual([true, true, false]);
});

it('remembers the last 10,000 recalled votes of a session', () => {
  const attempts = new HeldAttempts([]);
  attempts.recalled(Array.from({ length: 10_001 }, (_, n) => attempt(n + 1).fence));
  expect([1, 2, 10_001].map((seq) => attempts.isRepeated(attempt(seq).fence, 'signed'))).toEqual([false, true, true]);
});
