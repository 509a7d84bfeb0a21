import { expect, it } from 'vitest';

import { warningLines } from '#bin/terminal/warning-lines.ts';

it('marks each warning of a job, and does not repeat earlier ones', () => {
  const job = { warnings: ['first', 'second\u001b[2J'].map((text) => ({ code: 'other', text })) };
  expect(warningLines(job)).toEqual(['warning: first', 'warning: second [2J']);
  expect(warningLines(job, { before: { warnings: job.warnings.slice(0, 1) }, step: 'build' })).toEqual(['warning: build: second [2J']);
  expect(warningLines({}, { before: job })).toEqual([]);
});
