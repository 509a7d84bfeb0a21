import { expect, it } from 'vitest';

import { hasRandomIds, JobSpec } from '#contract/jobs/job-spec.ts';

it.each([
  [{ quorum: 1 }, true],
  [{ quorum: 2 }, false],
  [{ trust: { quorum: 3 } }, false],
  [{ trust: { maxError: 0.01 } }, false],
])('a job with %j has random process ids: %s', (fields, expected) => {
  expect(hasRandomIds(JobSpec.parse({ version: 1, name: 'sample', run: ['./sample'], shards: { count: 2 }, ...fields }))).toBe(expected);
});
