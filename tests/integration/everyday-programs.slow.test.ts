import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { afterAll, beforeAll, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { PROGRAMS } from '#tests/support/everyday-programs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { compareWithLocalRun } from '#tests/support/local-comparison.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';

let grid: Grid;
beforeAll(async () => {
  process.umask(0o022);
  grid = await startGrid();
  await grid.startAgent('desk', { own: isOwnGrade });
  execFileSync('localedef', ['-i', 'en_US', '-f', 'UTF-8', path.join(grid.folder, 'en_US.UTF-8')]);
});
afterAll(() => endWithoutLeak(grid));

it.for(Object.entries(PROGRAMS))('%s', ([, program]) => compareWithLocalRun(grid, program));
