import path from 'node:path';

import { installProgram } from '#runtime/programs/programs.js';
import { readLogs } from '#sdk/client/read-logs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { CORES } from '../functions/contender.ts';

export function toolPath(name: 'uv' | 'micromamba'): string {
  const folder = installProgram(name);
  if (folder === undefined) throw new Error(`${name} could not be installed`);
  return path.join(folder, 'bin', name);
}

/** A new grid of one machine, whose builder has its tools but no packages. */
export async function onNewGrid<T>(measure: (grid: Grid) => Promise<T>): Promise<T> {
  const grid = await startGrid();
  try {
    const { device } = await grid.startAgent('machine-0', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${device}`, {});
    return await measure(grid);
  } finally {
    await grid.end();
  }
}

/** The times that the builder has logged, as in `solveSeconds`. */
export async function stepSeconds(grid: Grid, build: string): Promise<Record<string, number>> {
  let log = '';
  await readLogs(grid.client, build, { stream: 'stderr' }, ({ base64 }) => void (log += Buffer.from(base64, 'base64').toString()));
  const line = /^corpgrid: build steps: .*/m.exec(log)?.[0];
  if (line === undefined) throw new Error(`the log of the build has no times:\n${log}`);
  return Object.fromEntries(Array.from(line.matchAll(/(\w+) ([\d.]+) s/g), ([, step, seconds]) => [`${step}Seconds`, Number(seconds)]));
}
