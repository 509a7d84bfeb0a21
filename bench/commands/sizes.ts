import { createHash, randomUUID } from 'node:crypto';
import { createReadStream, mkdirSync, writeFileSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describeFile } from '#runtime/files/file-set-disk.ts';
import type { Grid } from '#tests/support/grid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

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
  /** The time of `hashedCopy` for the same file: the mean of one run before and one after. */
  readonly copySeconds: number;
  /** The highest peak memory among the CLI, the coordinator and the agent. */
  readonly peakMiB: number;
}

/** The least that storing a file by its hash takes: one pass that reads, hashes and writes it, and one flush. */
async function hashedCopy(file: string): Promise<{ seconds: number; sha256: string }> {
  const startedAt = performance.now();
  const hash = createHash('sha256');
  async function* hashed(): AsyncGenerator<Buffer> {
    for await (const chunk of createReadStream(file, { highWaterMark: MIB }) as AsyncIterable<Buffer>) {
      hash.update(chunk);
      yield chunk;
    }
  }
  await writeFile(`${file}.copy`, hashed(), { flush: true });
  const seconds = (performance.now() - startedAt) / 1_000;
  await rm(`${file}.copy`);
  return { seconds, sha256: hash.digest('hex') };
}

/** One new input of this size goes to the agent, and comes back as a declared output. */
export async function roundTrip(grid: Grid, cwd: string, sizeMiB: number): Promise<RoundTrip> {
  const file = path.join(cwd, 'large.bin');
  const id = randomUUID();
  function* blocks(): Generator<Buffer> {
    for (let n = 0; n < sizeMiB; n++) yield seededBytes(MIB, `${n} of ${id}`);
  }
  await writeFile(file, blocks(), { flush: true });
  const before = await hashedCopy(file);
  const outputs = ['--output', 'copy.bin', '--max-output', `${sizeMiB + 1}M`, '--out', 'large'];
  const args = ['run', '--no-workdir', '--each', 'large.bin', ...outputs, '--', 'cp', '{file}', 'copy.bin'];
  const cli = await measureCorpgrid(grid, args, { cwd });
  const output = await describeFile(path.join(cwd, 'large/copy.bin'), 'copy.bin');
  if (output.sha256 !== before.sha256) throw new Error('the output differs from the input');
  await rm(path.join(cwd, 'large'), { recursive: true });
  const after = await hashedCopy(file);
  await rm(file);
  return {
    seconds: cli.seconds,
    copySeconds: (before.seconds + after.seconds) / 2,
    peakMiB: Math.max(cli.peakMiB, ...[grid.coordinator, ...grid.agents].map(({ pid }) => peakMiB(pid))),
  };
}
