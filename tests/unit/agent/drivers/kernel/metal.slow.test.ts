import { describe, expect, it, onTestFinished } from 'vitest';

import { KNOWN_ARGS, KNOWN_INPUT, KNOWN_LAUNCH, KNOWN_OUTPUT, KNOWN_SOURCES } from '#agent/drivers/kernel/known-kernel.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { MIB } from '#contract/primitives.ts';
import { metalDouble } from '#tests/support/gpu-doubles/drivers.ts';
import { driverAt, metalPlace } from '#tests/support/gpu-doubles/places.ts';
import { type FinishedKernel, type KernelAttempt, runKernelAttempt, wordsOf } from '#tests/support/run-kernel.ts';

const metal = await metalDouble();

async function run(source: string, kernel: KernelAttempt['kernel'] = {}): Promise<FinishedKernel & { trace: string }> {
  const attempt = {
    args: KNOWN_ARGS,
    input: new Uint8Array(4096),
    kernel: { ...KNOWN_LAUNCH, languages: ['metal'], ...kernel },
  } satisfies KernelAttempt;
  const finished = { ...(await runKernelAttempt(metal, source, attempt)), trace: metal.takeTrace() };
  expect(finished.trace).not.toContain('VIOLATION');
  return finished;
}

describe('the Metal back end', () => {
  it('lists the discrete GPU first, and opens a GPU by its name', async () => {
    const options = { log: () => undefined, lost: () => undefined };
    expect(await metal.backend.devices()).toEqual(['Discrete double', 'Integrated double']);
    const device = await metal.backend.open({ ...options, name: 'Integrated double' });
    const size = [1, 1, 1] as const;
    await device.compile({
      language: 'metal',
      source: KNOWN_SOURCES.metal,
      entry: 'known',
      workgroups: size,
      block: size,
      sharedBytes: 0,
      namedBuffers: 0,
      scalars: [],
    });
    expect(metal.takeTrace()).toBe('queue on Integrated double\n');
    await expect(metal.backend.open({ ...options, name: 'Other' })).rejects.toMatchObject({ code: 'KERNEL_UNAVAILABLE' });
  });

  it('falls back to the default device if Metal lists none', async () => {
    onTestFinished(() => metal.setDevices(2, 0));
    metal.setDevices(0, 1);
    expect(await metal.backend.devices()).toEqual(['Discrete double']);
    metal.setDevices(0, 0);
    expect(await metal.backend.devices()).toEqual([]);
  });

  it('runs in the kernel process, whose crash or timeout fails only the attempt', async () => {
    const driver = driverAt(metalPlace((await findSandbox()).sandbox, metal.library), 'metal');
    const attempt = { args: KNOWN_ARGS, input: Buffer.from(Uint32Array.from(KNOWN_INPUT).buffer) };
    const inProcess = (source: string, entry: string, more: KernelAttempt = {}): Promise<FinishedKernel> =>
      runKernelAttempt(driver, source, { ...attempt, ...more, kernel: { ...KNOWN_LAUNCH, entry, languages: ['metal'] } });
    const { reason, output } = await inProcess(KNOWN_SOURCES.metal, 'known');
    expect([reason, wordsOf(output)]).toEqual(['', KNOWN_OUTPUT]);
    expect((await inProcess('kernel void crash() {}', 'crash')).reason).toMatch(/^KERNEL_CRASH: /);
    const limits = { memoryMiB: 256, timeoutSeconds: 2, outputMiB: 1 };
    expect((await inProcess('kernel void endless() {}', 'endless', { limits })).reason).toMatch(/^KERNEL_TIMEOUT: /);
  });

  it('passes both sizes by value, and threadgroup memory in units of 16 bytes', async () => {
    const { reason, trace } = await run(KNOWN_SOURCES.metal, {
      workgroups: [2, 3, 4],
      block: [7, 6, 1],
      outputBytes: 4096,
      sharedBytes: 100,
      steps: 1,
    });
    expect([reason, trace]).toEqual(['', 'queue on Discrete double\nthreadgroup memory 112 at 0\ndispatch 2,3,4 of 7,6,1\n']);
  });

  it('logs a warning of the compiler and runs the kernel', async () => {
    const { reason, stderr } = await run(`#warning\n${KNOWN_SOURCES.metal}`);
    expect([reason, stderr]).toEqual(['', 'program_source:1:2: warning: a warning\n']);
  });

  it('passes on the log of a source that does not compile', async () => {
    const { reason, stderr } = await run(`#error an error\n${KNOWN_SOURCES.metal}`);
    expect(reason).toBe('KERNEL_SOURCE: the Metal source does not compile: program_source:1:2: error: an error');
    expect(stderr).toBe('program_source:1:2: error: an error\n#error an error\n ^\n');
  });

  it.each([
    ['too many threads', KNOWN_SOURCES.metal, { block: [1024] }, /^KERNEL_LAUNCH: kernel.block has 1024 threads, .* allows 512/],
    ['too much threadgroup memory', KNOWN_SOURCES.metal, { sharedBytes: 32_768 }, /^KERNEL_LAUNCH: kernel.sharedBytes .* allows 31744/],
    ['a buffer that Metal refuses', KNOWN_SOURCES.metal, { outputBytes: 100 * MIB }, /^KERNEL_MEMORY: .*Metal refuses a buffer/],
    ['a fault on the GPU', 'kernel void fault() {}', { entry: 'fault' }, /^KERNEL_FAULT: .*Address Fault/],
  ])('fails with a typed error for %s', async (_what, source, kernel, reason) => {
    expect((await run(source, kernel)).reason).toMatch(reason);
  });
});
