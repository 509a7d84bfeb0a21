import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { REAL_PROGRAMS, WITH_SEVERAL_FILES } from '#tests/support/real-programs/programs.ts';
import { type GridRun, openProject } from '#tests/support/real-programs/project.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Real programs run locally and through `corpgrid run`. The output shows each run that was wrong, or had a warning or a note. */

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

describe('gives the local result, at the latest with the printed option', () => {
  const needlessWarnings: string[] = [];
  afterAll(() => expect(needlessWarnings.length, needlessWarnings.join('\n')).toBeLessThanOrEqual(1));

  it.each(Object.entries(REAL_PROGRAMS))('%s', async (_, program) => {
    const project = await openProject(grid, program);
    let run = await project.runOnGrid();
    if (!run.isCorrect) {
      console.info(run.transcript);
      const hasFailed = run.code !== 0 && run.code !== program.exitCode;
      expect(hasFailed || run.warnings.length > 0, 'a wrong result must not be silent').toBe(true);
      expect(printedOptions(run), 'the printed options').not.toBe('');
      run = await project.runOnGrid(printedOptions(run));
    }
    expect(run.isCorrect, run.transcript).toBe(true);
    if (/^ *(warning|note): /m.test(run.stderr)) console.info(run.transcript);
    if (run.warnings.length > 0) needlessWarnings.push(run.transcript);
  });
});

describe('names each withheld file that changes the result', () => {
  it.each(Object.entries(WITH_SEVERAL_FILES))('%s', async (_, program) => {
    const project = await openProject(grid, program, true);
    expect(project.filesRead).toEqual(expect.arrayContaining(Object.keys(program.files ?? {})));
    const changed: string[] = [];
    for (const file of project.filesRead) {
      await project.withhold(file);
      const { isCorrect, warnings, transcript } = await project.runOnGrid();
      if (isCorrect) continue;
      changed.push(file);
      expect.soft(warnings.join('\n'), transcript).toContain(file);
    }
    console.info(`${changed.length} of ${project.filesRead.length} files changed the result`);
    expect(changed).not.toEqual([]);
  });
});
