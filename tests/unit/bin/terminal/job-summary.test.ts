import { expect, it } from 'vitest';

import { jobLines } from '#bin/terminal/job-summary.ts';
import type { JobSummary } from '#contract/api/live.ts';

const job = {
  id: 'j',
  name: 'squares',
  state: 'done',
  shards: 2,
  counts: { sealed: 2, provisional: 0 },
  votes: 2,
  quorum: 1,
  verified: false,
  reasons: [],
} as unknown as JobSummary;

it('suggests --quorum only for a job that was submitted with flags', () => {
  expect(jobLines(job)[1]).toBe('  done: 2 of 2 shards (each ran once; `--quorum 2` compares two machines)');
  expect(jobLines({ ...job, open: { closed: true } })[1]).toBe('  done: 2 of 2 shards (each ran once)');
  expect(jobLines(job, null, false)[1]).toBe('  done: 2 of 2 shards (each ran once)');
});
