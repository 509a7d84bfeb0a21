import { execFileSync } from 'node:child_process';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { compareAroundThresholds, LOWERED } from '#tests/support/thresholds/comparisons.ts';
import { ROOT } from '#tests/support/thresholds/table.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

let grid: Grid;
beforeAll(async () => {
  process.umask(0o022);
  grid = await startGrid({ environment: LOWERED });
  await grid.startAgent('desk', { own: !hasFullSandbox, slots: 2, environment: LOWERED });
});
afterAll(() => endWithoutLeak(grid));

it('lowers the thresholds of the processes that it starts', () => {
  const args = ['-e', 'import("#contract/data/uploads.ts").then((found) => process.stdout.write(`${found.CHUNKED_ABOVE_BYTES}`))'];
  expect(execFileSync(process.execPath, args, { cwd: ROOT, env: LOWERED, encoding: 'utf8' })).toBe('786432');
});

compareAroundThresholds(() => grid, true);
