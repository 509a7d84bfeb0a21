import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { afterAll, beforeAll, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { PROGRAMS } from '#tests/support/everyday-programs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { compareWithLocalRun } from '#tests/support/local-comparison.ts';

let grid: Grid;
beforeAll(async () => {
  process.umask(0o022);
  grid = await startGrid();
  await grid.startAgent('desk');
  execFileSync('localedef', ['-i', 'en_US', '-f', 'UTF-8', path.join(grid.folder, 'en_US.UTF-8')]);
});
afterAll(() => endWithoutLeak(grid));

it.each(Object.entries(PROGRAMS))('%s', (_name, program) => compareWithLocalRun(grid, program));
