import { expect, it } from 'vitest';

import { wasEntered } from '#contract/exec/entered.ts';
import { isVerified } from '#contract/jobs/spec/trust.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';

const checkpoint = { everySeconds: 60 };

it.each([
  [{ quorum: 1 }, false, [5]],
  [{ quorum: 1, checkpoint }, false, [5, 6]],
  [{ quorum: 2, checkpoint }, true, [5]],
  [{ quorum: 1, checkpoint, trust: { maxError: 0.01 } }, true, [5]],
])('marks an entered attempt, and those that may resume from its checkpoint: %j', (fields, runsAgain, marked) => {
  const job = { spec: fields as unknown as JobSpec, entered: [{ shard: 3, attempt: 5 }] };
  expect(isVerified(job.spec)).toBe(runsAgain);
  expect([4, 5, 6].filter((seq) => wasEntered(job, 3, { seq }))).toEqual(marked);
  expect(wasEntered(job, 2, { seq: 6 })).toBe(false);
});
