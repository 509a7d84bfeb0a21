import { expect, it } from 'vitest';

import { warningLines } from '#bin/terminal/warning-lines.ts';

const id = '7d21c0aa-0000-4000-8000-000000000000';

it('puts the job’s id into the commands of a warning', () => {
  const warnings = [{ code: 'other', text: 'JOB failed: `corpgrid retry JOB --failed`' }];
  expect(warningLines({ id, warnings })).toEqual(['warning: JOB failed: `corpgrid retry 7d21c0aa --failed`']);
});

it('marks each warning of a job, and does not repeat earlier ones', () => {
  const job = { id, warnings: ['first', 'second\u001b[2J'].map((text) => ({ code: 'other', text })) };
  expect(warningLines(job)).toEqual(['warning: first', 'warning: second [2J']);
  expect(warningLines(job, { before: { warnings: job.warnings.slice(0, 1) }, step: 'build' })).toEqual(['warning: build: second [2J']);
  expect(warningLines({ id }, { before: job })).toEqual([]);
});
