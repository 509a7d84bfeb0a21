import { locateProgram } from '#sdk/client/installed/locate-program.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from '../benchmark.ts';

async function runSeconds(grid: Grid, ...options: string[]): Promise<number> {
  const startedAt = performance.now();
  const { code, stderr } = await grid.corpgrid('run', '--no-workdir', ...options, '--', 'true');
  if (code !== 0) throw new Error(stderr);
  return (performance.now() - startedAt) / 1000;
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  // The first transfer of Blender takes longer than a quick run may.
  const program = quick ? 'sed' : 'blender';
  const targets = { secondAddsSeconds: { atMost: 2 } };
  if (locateProgram(program, '.', process.env) === undefined) {
    return { figures: {}, ratios: {}, targets, absent: { [program]: 'it is not installed' } };
  }
  const grid = await startGrid();
  try {
    await grid.startAgent('desk');
    await runSeconds(grid);
    note(`the first --bring ${program}`);
    const firstSeconds = rounded(await runSeconds(grid, '--bring', program));
    const added: number[] = [];
    for (let pair = 0; pair < (quick ? 3 : 5); pair++) added.push((await runSeconds(grid, '--bring', program)) - (await runSeconds(grid)));
    return { figures: { firstSeconds, secondAddsSeconds: rounded(median(added)) }, ratios: {}, targets, absent: {} };
  } finally {
    await grid.end();
  }
}

export const bring: Benchmark = { about: 'what `--bring blender` adds to a run once the grid has it; with --quick, `--bring sed`', run };
