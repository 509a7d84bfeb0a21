import { afterAll, beforeAll } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { compareAroundThresholds } from '#tests/support/thresholds/comparisons.ts';

let grid: Grid;
beforeAll(async () => {
  process.umask(0o022);
  grid = await startGrid();
  await grid.startAgent('desk', { slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

compareAroundThresholds(() => grid, false);
