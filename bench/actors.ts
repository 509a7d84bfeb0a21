import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';

import { nodeFlags } from '#bin/launcher/node-flags.js';

import type { ProgramName } from './actors/bare.mjs';
import { type Benchmark, median, rounded, type Target } from './benchmark.ts';

const run = promisify(execFile);
const HERE = path.join(import.meta.dirname, 'actors');
const CELL_MS = 120_000;

const PROGRAMS: readonly ProgramName[] = ['pingPong', 'counting', 'forkJoin', 'ring', 'big', 'spawn'];

type Values = Record<string, number>;

/** Each measurement runs in a fresh process and uses its main thread's CPU time, to exclude other load and earlier garbage. */
export const actors: Benchmark = {
  about: 'messages, spawns, asks and memory of the actor runtime, beside a bare loop and one OTP scheduler',
  async run({ quick, note }) {
    const figures: Values = {};
    const ratios: Values = {};
    const targets: Record<string, Target> = {};
    const absent: Record<string, string> = {};
    const scale = quick ? 0.25 : 2;
    const rounds = quick ? 1 : 5;
    const medianOf = async (column: string, program: string, of: number, times = rounds): Promise<number> => {
      const values: number[] = [];
      for (let round = 0; round < times; round++) values.push(await cell(column, program, of));
      return median(values);
    };

    for (const program of PROGRAMS) {
      const pairs: { bare: number; ours: number; traced: number }[] = [];
      for (let round = 0; round < rounds; round++) {
        const bare = await cell('bare', program, scale);
        const ours = await cell('ours', program, scale);
        pairs.push({ bare, ours, traced: await cell('traced', program, scale / 2) });
      }
      figures[`${program}BareMillionsPerS`] = rounded(median(pairs.map(({ bare }) => bare)));
      figures[`${program}MillionsPerS`] = rounded(median(pairs.map(({ ours }) => ours)));
      ratios[`${program}OfBare`] = rounded(median(pairs.map(({ bare, ours }) => ours / bare)));
      if (program !== 'spawn') {
        ratios[`${program}TracedOfBare`] = rounded(median(pairs.map(({ bare, traced }) => traced / bare)));
        if (!quick) figures[`${program}SampledMillionsPerS`] = rounded(await cell('sampled', program, scale / 20));
      }
      note(`${program}: bare ${figures[`${program}BareMillionsPerS`]}, ours ${figures[`${program}MillionsPerS`]} M/s`);
    }

    const bareAsks = await medianOf('bare', 'ask', scale);
    const asks = await medianOf('ours', 'ask', scale);
    figures['askMillionsPerS'] = rounded(asks);
    ratios['askOfBarePromise'] = rounded(asks / bareAsks);
    figures['idleActorBytes'] = rounded(await medianOf('ours', 'idle', 1, 1));
    figures['millionActorsMB'] = rounded(await medianOf('ours', 'million', 1, 1));
    note(`ask ${figures['askMillionsPerS']} M/s, ${figures['idleActorBytes']} bytes per idle actor`);

    try {
      const otp = await beam(quick ? 50 : 200);
      for (const program of PROGRAMS) {
        const rate = otp[program] ?? 0;
        figures[`${program}OtpMillionsPerS`] = rounded(rate);
        ratios[`${program}OfOtp`] = rounded((figures[`${program}MillionsPerS`] ?? 0) / rate);
        targets[`${program}OfOtp`] = { atLeast: 1 };
      }
      note('OTP done');
    } catch (error) {
      absent['OTP'] = error instanceof Error ? error.message.slice(0, 200) : String(error);
    }
    return { figures, ratios, targets, absent };
  },
};

/** Runs one measurement, with the Node flags of a coordinator. */
async function cell(column: string, program: string, scale: number): Promise<number> {
  const { stdout } = await run(
    process.execPath,
    [...nodeFlags(['up']), '--expose-gc', path.join(HERE, 'cell.ts'), column, program, String(scale)],
    {
      timeout: CELL_MS,
    },
  );
  const value = Number(stdout.trim());
  if (!(value > 0)) throw new Error(`${column} ${program} printed '${stdout.trim()}'`);
  return value;
}

/** Runs all programs on one OTP scheduler, with busy waiting turned off. */
async function beam(percent: number): Promise<Values> {
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-beam-'));
  try {
    await run('erlc', ['-o', folder, path.join(HERE, 'beam.erl')]);
    const rates: Values = {};
    for (const program of PROGRAMS) {
      const flags = ['+S', '1:1', '+sbwt', 'none', '+P', '5000000', '-noshell', '-s', 'beam', 'main', program, String(percent)];
      const { stdout } = await run('erl', flags, { cwd: folder, timeout: CELL_MS });
      rates[program] = Number(stdout.trim());
    }
    return rates;
  } finally {
    await rm(folder, { recursive: true });
  }
}
