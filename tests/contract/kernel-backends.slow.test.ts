import { readFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';

import { createKernelDriver } from '#agent/drivers/kernel/kernel-driver.ts';
import { KNOWN_ARGS, KNOWN_INPUT, KNOWN_LAUNCH, KNOWN_OUTPUT, KNOWN_SOURCES } from '#agent/drivers/kernel/known-kernel.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { JobFile } from '#contract/jobs/job-file.ts';
import { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { cudaMachine, metalDouble } from '#tests/support/gpu-doubles/drivers.ts';
import { piHits, piText } from '#tests/support/pi-example.ts';
import { type FinishedKernel, type KernelAttempt, runKernelAttempt, wordsOf } from '#tests/support/run-kernel.ts';
import { SOFTWARE_GPU } from '#tests/support/software-gpu.ts';

/** What every back end must do. WebGPU runs on a software driver; CUDA and Metal run on doubles, which execute their sources on the CPU. */

const [machine, metal] = await Promise.all([cudaMachine(), metalDouble()]);
const cuda = createKernelDriver(machine);
const DRIVERS = { wgsl: createKernelDriver({ ...machine, gpus: gpuAccess(SOFTWARE_GPU) }), ptx: cuda, cu: cuda, metal };

const example = (file: string): string => readFileSync(path.join(ROOT, 'examples', file), 'utf8');
const PI = JobFile.parse(parse(example('pi/job.yaml')));
const REACT = JobFile.parse(parse(example('reaction-diffusion/job.yaml')));

function run(language: KernelLanguage, source: string, attempt: KernelAttempt): Promise<FinishedKernel> {
  return runKernelAttempt(DRIVERS[language], source, { ...attempt, kernel: { ...attempt.kernel, languages: [language] } });
}

const known = (language: KernelLanguage, more: KernelAttempt = {}): Promise<FinishedKernel> =>
  run(language, KNOWN_SOURCES[language], {
    args: KNOWN_ARGS,
    input: Buffer.from(Uint32Array.from(KNOWN_INPUT).buffer),
    ...more,
    kernel: { ...KNOWN_LAUNCH, ...more.kernel },
  });
const pi = (language: KernelLanguage, more: KernelAttempt = {}): Promise<FinishedKernel> =>
  run(language, example(`pi/pi.${language}`), { args: ['shard=3', 'points=16'], kernel: { ...PI.kernel }, ...more });

afterAll(() => expect(metal.takeTrace()).not.toContain('VIOLATION'));

describe.each(KernelLanguage.options)('a kernel in %s', (language) => {
  it('gets its input, its scalars and the number of each step, and an output of zeros', async () => {
    const { reason, output } = await known(language);
    expect([reason, wordsOf(output)]).toEqual(['', KNOWN_OUTPUT]);
  });

  it('computes the integer example to the same bytes as JavaScript, also when it resumes from a checkpoint of another back end', async () => {
    const whole = await pi(language, { checkpoints: {} });
    expect([whole.reason, wordsOf(whole.output)]).toEqual(['', piHits(3, 16, 16)]);
    const { steps, bytes: from } = whole.checkpoints[1] ?? expect.unreachable('no second checkpoint');
    const resumed = await pi(language === 'metal' ? 'wgsl' : 'metal', { checkpoints: { from } });
    expect(resumed.stderr).toContain(`resumed from the checkpoint of step ${steps}\n`);
    expect(resumed.output).toEqual(whole.output);
  });

  it('merges the outputs of the integer example', async () => {
    const shards = [piHits(0, 64, 1), piHits(1, 64, 1)];
    const input = Buffer.from(Uint32Array.from(shards.flatMap((hits) => [4 * hits.length, ...hits])).buffer);
    const { reason, output } = await pi(language, { args: ['points=64'], kernel: { ...PI.merge?.kernel }, input });
    expect([reason, String(output)]).toEqual(['', piText(shards, 64)]);
    expect(String(output)).toMatch(/^3\.1[34]/);
  });

  it('fails with KERNEL_LAUNCH for an entry point that the source lacks', async () => {
    expect((await known(language, { kernel: { entry: 'estimate' } })).reason).toMatch(/^KERNEL_LAUNCH: .*estimate/);
  });

  it('fails with KERNEL_MEMORY for a buffer that is larger than the GPU allows', async () => {
    const { reason } = await pi(language, { kernel: { ...PI.kernel, buffers: [{ name: 'seeds', bytes: 2 ** 37 }] } });
    expect(reason).toMatch(/^KERNEL_MEMORY: the buffer seeds has 131072 MiB, and a buffer may have \d+ MiB on this GPU$/);
  });
});

it('the picture example gives nearly the same pixels in WGSL, CUDA and Metal', async () => {
  const paint = async (language: KernelLanguage): Promise<number[]> => {
    const attempt = { args: ['feed=0.038', 'margin=0.003'], kernel: { ...REACT.kernel, steps: 300 } };
    const { reason, output } = await run(language, example(`reaction-diffusion/react.${language}`), attempt);
    expect(reason).toBe('');
    return [...(output ?? [])];
  };
  const expected = await paint('wgsl');
  expect(new Set(expected).size).toBeGreaterThan(100);
  for (const language of ['cu', 'metal'] as const) {
    const pixels = await paint(language);
    expect(pixels).toHaveLength(expected.length);
    expect(pixels.filter((value, n) => Math.abs(value - (expected[n] ?? 0)) > 1)).toEqual([]);
  }
});
