import { afterAll, beforeAll, describe, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { checkAppliedRuns, checkDownloadedRuns } from '#tests/support/generated-programs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { own: isOwnGrade, slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

describe.each(Array.from({ length: 24 }, (_, n) => 100 + n))('the generated programs of seed %i', (seed) => {
  it('change the project as the local loop does, with --apply', () => checkAppliedRuns(grid, seed));
  it('deliver every written file below results/', () => checkDownloadedRuns(grid, seed));
});
