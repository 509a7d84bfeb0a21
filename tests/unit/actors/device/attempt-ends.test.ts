import { expect, it } from 'vitest';

import { attemptEndOf } from '#actors/device/attempts/attempt-ends.ts';
import { FailureCause } from '#contract/agent/attempt-report.ts';

const OBJECT = `object ${'ab'.repeat(32)}`;
const endOf = (reason: string, cause: object) => attemptEndOf({ type: 'attemptFailed', reason, cause }, false);

it('the text of a failure is not read', () => {
  for (const reason of ['fetch failed', `${OBJECT} has other bytes than promised`])
    expect(endOf(reason, { code: 'other' })).toEqual({ event: 'failed', outcome: 'failed' });
  expect(endOf('reworded', { code: 'stale-epoch' })).toEqual({ event: 'released', outcome: 'unserved' });
});

it('invalid details of a failure are left out', () => {
  const failure = { cause: 'exit', message: 'x', quote: { stream: 'later', text: 'y' } };
  expect(FailureCause.parse({ code: 'transfer', failure })).toEqual({ code: 'transfer' });
});
