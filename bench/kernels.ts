import { execFile } from 'node:child_process';
import { mkdtemp, readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';

import { parse } from 'yaml';

import { KernelSettings } from '#contract/jobs/kernels/gpu-kernel.ts';
import { backendOf } from '#contract/jobs/kernels/kernel-sources.ts';
import { MIB } from '#contract/primitives.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { type Benchmark, median, rounded, type Target } from './benchmark.ts';
import type { BareOrder } from './kernels/bare.ts';
import { findSubjects, type Subject } from './kernels/subjects.ts';

/** The kernel of examples/pi through the job driver in its sandbox, and through the back end's bare API in a plain process. */

const EXAMPLE = path.join(ROOT, 'examples', 'pi');
const STEP_MS = 10;
const COPY_BYTES = 64 * MIB;

export const kernels: Benchmark = {
  about: 'time per step and copy bandwidth of GPU kernels on each back end, or on its substitute, beside the bare API',
  inParts: true,
  async run({ quick, note, share }) {
    const folder = await realpath(await mkdtemp(path.join(tmpdir(), 'corpgrid-kernels-')));
    try {
      const figures: Record<string, number> = {};
      const ratios: Record<string, number> = {};
      const targets: Record<string, Target> = {};
      for (const subject of share(await findSubjects(folder, note))) {
        const found = await measure(subject, quick ? 1 : 5);
        for (const [figure, value] of Object.entries(found)) figures[`${subject.name}.${figure}`] = rounded(value);
        ratios[`${subject.name}.stepRate/bare`] = rounded(found.bareStepMs / found.stepMs);
        ratios[`${subject.name}.copyRate/bare`] = rounded(found.copyMiBPerSecond / found.bareCopyMiBPerSecond);
        targets[`${subject.name}.stepRate/bare`] = { atLeast: 0.9 };
      }
      const absent =
        Object.keys(targets).length > 0 ? {} : { gpu: 'no kernel back end works here; docs/internals/testing.md names the substitutes' };
      return { figures, ratios, targets, absent };
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  },
};

type Figure = 'stepMs' | 'bareStepMs' | 'emptyStepMicroseconds' | 'bareEmptyStepMicroseconds' | 'copyMiBPerSecond' | 'bareCopyMiBPerSecond';

/** The medians of rounds in which the driver and the bare API take turns. */
async function measure(subject: Subject, rounds: number): Promise<Record<Figure, number>> {
  const points = await calibrate(subject);
  const perSecond = (ms: number): number => (2 * COPY_BYTES * 1000) / MIB / Math.max(ms, 1);
  const all: Record<Figure, number>[] = [];
  for (let round = 0; round < rounds; round++) {
    const long = { steps: 100, points };
    const empty = { steps: 1000, points: 0 };
    const emptyRun = await throughDriver(subject, empty);
    const bareEmpty = await throughBareApi(subject, { ...empty, copyBytes: COPY_BYTES });
    // An attempt's copies include reading the input file and writing the output file.
    const copyMs = (await throughDriver(subject, { steps: 2, points: 0, copyBytes: COPY_BYTES })).otherMs - emptyRun.otherMs;
    all.push({
      stepMs: (await throughDriver(subject, long)).stepMs,
      bareStepMs: (await throughBareApi(subject, long)).stepMs,
      emptyStepMicroseconds: 1000 * emptyRun.stepMs,
      bareEmptyStepMicroseconds: 1000 * bareEmpty.stepMs,
      copyMiBPerSecond: perSecond(copyMs),
      bareCopyMiBPerSecond: perSecond(bareEmpty.copyMs),
    });
  }
  const names = Object.keys(all[0] ?? {}) as Figure[];
  return Object.fromEntries(names.map((name) => [name, median(all.map((round) => round[name]))])) as Record<Figure, number>;
}

/** The points for each thread with which a step takes `STEP_MS`. */
async function calibrate(subject: Subject): Promise<number> {
  for (let points = 256; ; points *= 8) {
    const { stepMs } = await throughBareApi(subject, { steps: 20, points });
    if (stepMs >= STEP_MS / 4) return Math.ceil((points * STEP_MS) / stepMs);
  }
}

type Load = Pick<BareOrder, 'steps' | 'points' | 'copyBytes'>;

/** `stepMs` is taken between the progress reports of the first and the last step, and `otherMs` is the rest of the attempt. */
async function throughDriver(
  { language, driver, folder }: Subject,
  { steps, points, copyBytes }: Load,
): Promise<{ stepMs: number; otherMs: number }> {
  const launch = KernelSettings.parse((parse(await readFile(path.join(EXAMPLE, 'job.yaml'), 'utf8')) as { kernel: unknown }).kernel);
  const inputPath = path.join(folder, 'input');
  const outputPath = path.join(folder, 'output');
  await writeFile(inputPath, Buffer.alloc(copyBytes ?? 0));
  const reports: number[] = [];
  const result = await driver.run({
    modulePath: path.join(EXAMPLE, `pi.${language}`),
    inputPath,
    outputPath,
    args: ['shard=0', `points=${points}`],
    kernel: { ...launch, steps, outputBytes: copyBytes ?? launch.outputBytes, languages: [language] },
    limits: { memoryMiB: 256, timeoutSeconds: 120, outputMiB: 1024 },
    log: (_stream, bytes) => void (Buffer.from(bytes).includes('progress ') && reports.push(performance.now())),
    signal: new AbortController().signal,
  });
  if (!result.ok) throw new Error(result.reason);
  await rm(outputPath);
  const stepsMs = (reports.at(-1) ?? 0) - (reports[0] ?? 0);
  return { stepMs: stepsMs / (steps - 1), otherMs: 1000 * result.seconds - stepsMs };
}

async function throughBareApi({ language, environment }: Subject, load: Load): Promise<{ stepMs: number; copyMs: number }> {
  const order: BareOrder = { backend: backendOf(language), sourcePath: path.join(EXAMPLE, `pi.${language}`), ...load };
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [path.join(import.meta.dirname, 'kernels', 'bare.ts'), JSON.stringify(order)],
    { env: { ...process.env, ...environment } },
  );
  return JSON.parse(stdout) as { stepMs: number; copyMs: number };
}
