import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { type Grid, type GridOptions, startGrid } from '#tests/support/grid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

import { type Measured, measureCorpgrid } from '../commands/measure.ts';

export interface Workload {
  readonly count: number;
  readonly bytes: number;
}

export const PHOTOS: Workload = { count: 500, bytes: 1e6 };
export const CLIPS: Workload = { count: 100, bytes: 6e6 };
export const VIDEOS: Workload = { count: 4, bytes: 200e6 };
export const DOCUMENTS: Workload = { count: 3_000, bytes: 50e3 };

/** A folder with a file `STEM.in` for each shard. */
export interface Inputs {
  readonly folder: string;
  readonly stems: readonly string[];
}

/** Records the shard's start. The newline makes the output differ from its input, which the grid already has. */
export const SCRIPT = 'date +%s%3N > {stem}.t; (echo; cat {stem}.in) > {stem}.out';

/** No two calls write the same bytes, so that no cache serves a later job. */
export function writeInputs(
  parent: string,
  { count, bytes }: Workload,
  contentOf: (bytes: number, seed: string) => Buffer = seededBytes,
): Inputs {
  const folder = mkdtempSync(path.join(parent, 'inputs-'));
  const stems = Array.from({ length: count }, (_, n) => `f${n}`);
  for (const stem of stems) writeFileSync(path.join(folder, `${stem}.in`), contentOf(bytes, `${folder}/${stem}`));
  // Otherwise the first flush of a measured program would wait for these writes.
  execFileSync('sync', ['--file-system', folder]);
  return { folder, stems };
}

/** Returns the shards' start times. @throws unless `results` has exactly the bytes that SCRIPT writes */
export function checkOutputs({ folder, stems }: Inputs, results: string): number[] {
  return stems.map((stem) => {
    const expected = Buffer.concat([Buffer.from('\n'), readFileSync(path.join(folder, `${stem}.in`))]);
    const startedAt = readFileSync(path.join(results, `${stem}.t`), 'utf8');
    if (!expected.equals(readFileSync(path.join(results, `${stem}.out`))) || !/^\d{13}\n$/.test(startedAt))
      throw new Error(`the outputs of ${stem} in ${results} have wrong bytes`);
    return Number(startedAt);
  });
}

/** Runs SCRIPT for each input, from the start of the CLI to the files on disk, and checks them. */
export async function runFileJob(
  grid: Grid,
  inputs: Inputs,
  sleepSeconds = 0,
  env: Record<string, string> = {},
): Promise<Measured & { firstShardSeconds: number }> {
  const script = sleepSeconds === 0 ? SCRIPT : `${SCRIPT}; sleep ${sleepSeconds}`;
  const files = ['--no-workdir', '--each', '*.in', '--output', '{stem}.out', '--output', '{stem}.t'];
  const args = ['run', '--no-environment', '--memory', '64M', ...files, '--', 'sh', '-c', script];
  const measured = await measureCorpgrid(grid, args, { cwd: inputs.folder, env });
  const startedAt = Date.now() - 1_000 * measured.seconds;
  const starts = checkOutputs(inputs, path.join(inputs.folder, 'results'));
  return { ...measured, firstShardSeconds: (Math.min(...starts) - startedAt) / 1_000 };
}

/** Lets the coordinator and the agents load the code that they need for files. */
export async function warmUp(grid: Grid): Promise<void> {
  await runFileJob(grid, writeInputs(grid.folder, { ...DOCUMENTS, count: 8 }));
}

export async function openGrid(options?: GridOptions): Promise<Grid & AsyncDisposable> {
  const grid = await startGrid(options);
  return { ...grid, [Symbol.asyncDispose]: () => grid.end() };
}
