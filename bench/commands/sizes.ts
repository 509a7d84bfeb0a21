import { mkdirSync, writeFileSync } from 'node:fs';
import { open, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Grid } from '#tests/support/grid.ts';

import { type Measured, measureCorpgrid, peakMiB } from './measure.ts';

const MIB = 1024 ** 2;

/** Submits a job that needs a GPU, so that no shard runs meanwhile, and cancels it. */
async function submitOnly(grid: Grid, cwd: string, source: readonly string[]): Promise<Measured> {
  const args = ['run', '--no-workdir', '--no-wait', '--json', '--gpus', '64', ...source, '--', 'true'];
  const measured = await measureCorpgrid(grid, args, { cwd });
  await grid.client.control((JSON.parse(measured.stdout) as { id: string }).id, 'cancel');
  return measured;
}

export async function submitRows(grid: Grid, cwd: string, rows: number): Promise<Measured> {
  const lines = Array.from({ length: rows }, (_, n) => `${n},customer ${n} of ${rows},${(n * 0.37).toFixed(2)}\n`);
  await writeFile(path.join(cwd, 'rows.csv'), `id,name,amount\n${lines.join('')}`);
  return submitOnly(grid, cwd, ['--csv', 'rows.csv']);
}

export async function submitFiles(grid: Grid, cwd: string, files: number): Promise<Measured> {
  const folder = path.join(cwd, 'small');
  mkdirSync(folder);
  for (let n = 0; n < files; n++) writeFileSync(path.join(folder, `${n}.txt`), `file ${n} of ${files}\n`.repeat(20));
  try {
    return await submitOnly(grid, cwd, ['--each', 'small/*.txt']);
  } finally {
    await rm(folder, { recursive: true });
  }
}

export interface RoundTrip {
  readonly seconds: number;
  /** The highest peak memory among the CLI, the coordinator and the agent. */
  readonly peakMiB: number;
}

/** One input of this size goes to the agent, and comes back as a declared output. */
export async function roundTrip(grid: Grid, cwd: string, sizeMiB: number): Promise<RoundTrip> {
  const input = await open(path.join(cwd, 'large.bin'), 'w');
  try {
    for (let n = 0; n < sizeMiB; n++) await input.write(Buffer.alloc(MIB, `${n} of ${sizeMiB} `));
  } finally {
    await input.close();
  }
  const args = ['run', '--no-workdir', '--each', 'large.bin', '--output', 'copy.bin', '--out', 'large', '--', 'cp', '{file}', 'copy.bin'];
  const cli = await measureCorpgrid(grid, args, { cwd });
  if ((await stat(path.join(cwd, 'large/copy.bin'))).size !== sizeMiB * MIB) throw new Error('the output has another size than the input');
  for (const name of ['large.bin', 'large']) await rm(path.join(cwd, name), { recursive: true });
  return { seconds: cli.seconds, peakMiB: Math.max(cli.peakMiB, ...[grid.coordinator, ...grid.agents].map(({ pid }) => peakMiB(pid))) };
}
