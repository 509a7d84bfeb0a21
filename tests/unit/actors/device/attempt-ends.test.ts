import { expect, it } from 'vitest';

import { attemptEndOf } from '#actors/device/attempts/attempt-ends.ts';
import { FailureCause } from '#contract/agent/attempt-report.ts';

const OBJECT = `object ${'ab'.repeat(32)}`;
const endOf = (reason: string, cause?: object) => attemptEndOf({ type: 'attemptFailed', reason, cause }, false);

it.each([
  `${OBJECT}: the store answered 404`,
  'upload of the output: the store answered 503',
  'fetch failed',
  'nothing moved for 10000 ms',
  'no data was transferred for 10000 ms',
])('a released agent’s "%s" is a fault of the grid, unless a program printed it', (reason) => {
  expect(endOf(reason).outcome).toBe('unserved');
  expect(endOf(`exit code 1: ${reason}`).outcome).toBe('failed');
});

it('the text of a failure with a code is not read', () => {
  for (const reason of ['fetch failed', `${OBJECT} has other bytes than promised`])
    expect(endOf(reason, { code: 'other' })).toEqual({ event: 'failed', outcome: 'failed' });
  expect(endOf('reworded', { code: 'stale-epoch' })).toEqual({ event: 'released', outcome: 'unserved' });
});

it('a code of a later release counts as any other failure', () => {
  expect(FailureCause.parse({ code: 'later', detail: 1 })).toEqual({ code: 'other' });
  const failure = { cause: 'exit', message: 'x', quote: { stream: 'later', text: 'y' } };
  expect(FailureCause.parse({ code: 'transfer', failure })).toEqual({ code: 'transfer' });
});
