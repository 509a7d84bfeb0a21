import { expect, it } from 'vitest';

import type { Batch } from '#sdk/client/api/models.ts';
import { progressMeter } from '#sdk/client/batches/progress.ts';

function meter(): (seconds: number, completed: number, reason?: string) => string {
  let now = 0;
  const describe = progressMeter(() => now);
  return (seconds, completed, reason) => {
    now = seconds * 1_000;
    return describe([{ status: 'in_progress', request_counts: { total: 100, completed, failed: 0 }, retry_reason: reason } as Batch]);
  };
}

it('estimates the time left without the loading of the model', () => {
  const at = meter();
  expect([at(0, 0), at(60, 0), at(60, 10), at(70, 20)]).toEqual([
    '0 of 100 requests answered',
    '0 of 100 requests answered; `corpgrid models` shows whether the model is ready',
    '10 of 100 requests answered',
    '20 of 100 requests answered, about 1m 20s left',
  ]);
});

it('names a lasting refusal in place of the time left', () => {
  const at = meter();
  at(0, 1);
  expect([at(1, 98, '429: quota'), at(6, 98, '429: quota'), at(7, 99)]).toEqual([
    '98 of 100 requests answered, about 1s left',
    '98 of 100 requests answered; cancel the batch to get these answers now. The grid retries after: 429: quota',
    '99 of 100 requests answered, about 1s left',
  ]);
});

it('does not keep an estimate that has passed', () => {
  const at = meter();
  at(0, 10);
  expect([at(10, 20), at(89, 20), at(90, 20)].map((line) => line.endsWith('left'))).toEqual([true, true, false]);
});
