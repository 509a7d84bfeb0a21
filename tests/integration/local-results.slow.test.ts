import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { REAL_PROGRAMS, WITH_SEVERAL_FILES } from '#tests/support/real-programs/programs.ts';
import { type GridRun, openProject } from '#tests/support/real-programs/project.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Real programs run locally and through `corpgrid run`. The output shows each run that had a note. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid({ withAgent: true });
  await waitUntil('the local agent is present', async () => (await grid.client.devices())[0]?.state === 'present');
});
afterAll(() => endWithoutLeak(grid));

/** The options that a run has told the user to add, as shell text. */
function printedOptions({ stderr }: GridRun): string {
  return [...new Set(stderr.match(/(?<=\bAdd )--.*/g))].join(' ');
}

describe('gives the local result without a warning', () => {
  it.each(Object.entries(REAL_PROGRAMS))('%s', async (_, program) => {
    const project = await openProject(grid, program);
    let run = await project.runOnGrid();
    if (program.needsOptions) {
      expect([run.code === 0, printedOptions(run)], run.transcript).toEqual([false, expect.stringMatching(/^--/)]);
      run = await project.runOnGrid(printedOptions(run));
    }
    expect(run, run.transcript).toMatchObject({ isCorrect: true, warnings: [] });
    if (/^ *note: /m.test(run.stderr)) console.info(run.transcript);
  });
});

it('a capture sends an unchanged setting of a package that looks secret', async () => {
  const command = 'wc -c /etc/chromium.d/apikeys';
  const run = await (await openProject(grid, { command, flags: '--capture', expected: /apikeys/ })).runOnGrid();
  expect(run, run.transcript).toMatchObject({ isCorrect: true, warnings: [] });
});

describe('gives the local result although git ignores a file that it reads', () => {
  it.each(Object.entries(WITH_SEVERAL_FILES))('%s', async (_, program) => {
    const project = await openProject(grid, program, true);
    expect(project.filesRead).toEqual(expect.arrayContaining(Object.keys(program.files ?? {})));
    const repaired: string[] = [];
    for (const file of project.filesRead) {
      await project.withhold(file);
      const run = await project.runOnGrid();
      expect.soft(run, run.transcript).toMatchObject({ isCorrect: true, warnings: [] });
      if (run.stderr.includes('repairing job')) repaired.push(file);
    }
    expect(repaired).not.toEqual([]);
  });
});
