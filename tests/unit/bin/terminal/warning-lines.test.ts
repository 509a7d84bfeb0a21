import { expect, it } from 'vitest';

import { warningLines } from '#bin/terminal/warning-lines.ts';

it('marks each warning of a job, and does not repeat earlier ones', () => {
  const job = { warning: 'first\nsecond\u001b[2J' };
  expect(warningLines(job)).toEqual(['warning: first', 'warning: second [2J']);
  expect(warningLines(job, { before: { warning: 'first' }, step: 'build' })).toEqual(['warning: build: second [2J']);
  expect(warningLines({}, { before: job })).toEqual([]);
});
