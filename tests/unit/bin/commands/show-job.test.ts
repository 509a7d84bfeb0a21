import { expect, it } from 'vitest';

import { commandLines } from '#bin/commands/jobs/show-job.ts';

it('does not show the internal command of a build', () => {
  expect(commandLines({ kind: 'build', command: ['corpgrid-build'] })).toEqual(['runs: the build of an environment']);
});

it('names the client library in place of its worker program', () => {
  expect(commandLines({ kind: 'command', calls: { by: 'python' }, command: ['python', '-m', 'corpgrid._worker'] })).toEqual([
    'runs: Python functions, called through corpgrid.Executor',
  ]);
});

it('aligns the lines of a script', () => {
  expect(commandLines({ kind: 'command', command: 'make\nmake test\n' })).toEqual(['command: make', '         make test']);
});
