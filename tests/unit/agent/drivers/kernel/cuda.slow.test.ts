import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { listKernelBackends, runKnownKernel } from '#agent/drivers/kernel/backends.ts';
import { faultOf } from '#agent/drivers/kernel/child/cuda/cuda.ts';
import { createKernelDriver } from '#agent/drivers/kernel/kernel-driver.ts';
import { KNOWN_ARGS, KNOWN_LAUNCH, KNOWN_SOURCES } from '#agent/drivers/kernel/known-kernel.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { bareProcess, type Sandbox } from '#agent/sandbox/sandbox.ts';
import { checkKernels } from '#bin/doctor/kernels.ts';
import { runGpuCommands } from '#bin/doctor/trial-gpus.ts';
import { encodeSources } from '#contract/jobs/kernels/kernel-sources.ts';
import { MIB } from '#contract/primitives.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { commandDriver } from '#tests/support/command-driver.ts';
import { PTXAS } from '#tests/support/gpu-doubles/build.ts';
import { cudaMachine } from '#tests/support/gpu-doubles/drivers.ts';
import { type FinishedKernel, type KernelAttempt, runKernelAttempt } from '#tests/support/run-kernel.ts';
import { SOFTWARE_GPU } from '#tests/support/software-gpu.ts';

const machine = await cudaMachine();
const driver = createKernelDriver(machine);

const run = (source: string, more: KernelAttempt = {}): Promise<FinishedKernel> =>
  runKernelAttempt(driver, source, {
    args: KNOWN_ARGS,
    input: new Uint8Array(12),
    ...more,
    kernel: { ...KNOWN_LAUNCH, languages: ['ptx'], ...more.kernel },
  });
/** The double has a kernel of each of these names. */
const runNamed = (entry: 'endless' | 'crash' | 'fault', more: KernelAttempt = {}): Promise<FinishedKernel> =>
  run(`.version 7.0 .entry ${entry}()`, { ...more, kernel: { entry } });

describe('the CUDA back end, in the sandbox', () => {
  it('lists its GPUs, and advertises PTX and CUDA C++ after their trial runs', async () => {
    expect(machine.sandbox.grade).toBe('limited');
    expect((await listKernelBackends(machine)).slice(1)).toEqual([
      { backend: 'cuda', languages: ['ptx', 'cu'], devices: ['Small double', 'Large double'] },
      { backend: 'metal', languages: ['metal'], missing: 'Metal needs macOS', isFault: false },
    ]);
    expect(await createKernelDriver(machine).fingerprint()).toEqual({
      state: 'healthy',
      features: ['kernel-ptx', 'kernel-cu'],
    });
  });

  it('compiles CUDA C++ to PTX for a GPU that NVRTC does not know', async () => {
    expect(await runKnownKernel(machine, 'cu', 1)).toBeNull();
  });

  it('runs PTX without NVRTC, and names what is missing', async () => {
    const absent = (text: RegExp) => ({ missing: expect.stringMatching(text) as string, isFault: false });
    const withoutToolkit = { ...machine, gpus: gpuAccess({ LD_LIBRARY_PATH: machine.folder }) };
    expect(await runKnownKernel(withoutToolkit, 'ptx')).toBeNull();
    expect(await runKnownKernel(withoutToolkit, 'cu')).toEqual(absent(/^NVRTC, which compiles \.cu sources, is not installed/));
    expect(await runKnownKernel({ ...machine, gpus: gpuAccess({}) }, 'ptx')).toEqual(
      absent(/^the NVIDIA driver is not installed: tried libcuda/),
    );
  });

  it('is reported by doctor, with the missing NVRTC as no fault', async () => {
    const [, finding] = await checkKernels(machine.sandbox, gpuAccess({ LD_LIBRARY_PATH: machine.folder }));
    const detail = /^Small double, Large double: \.ptx runs; \.cu does not run: NVRTC.*--native-kernels$/;
    expect(finding).toEqual({ check: 'CUDA kernels', state: 'ok', detail: expect.stringMatching(detail) as string });
  });

  it('does not start under the policy for other programs', async () => {
    const sandbox: Sandbox = { ...machine.sandbox, spawn: (program) => machine.sandbox.spawn({ ...program, loadsCuda: false }) };
    expect(await runKnownKernel({ ...machine, sandbox }, 'ptx')).toEqual({
      missing: 'the NVIDIA driver does not start: CUDA_ERROR_OPERATING_SYSTEM',
      isFault: true,
    });
  });

  it('may name its threads, and cannot write the rest of /proc', async () => {
    const script = `const fs = require('node:fs');
      const may = (file) => { try { fs.accessSync(file, fs.constants.W_OK); return true; } catch { return false; } };
      const others = fs.readdirSync('/proc', { withFileTypes: true }).filter((each) => /\\D/.test(each.name) && each.isFile());
      console.log(JSON.stringify(['self/comm', 'sys/kernel/core_pattern', ...others.map(({ name }) => name)].filter((name) => may('/proc/' + name))));`;
    const child = machine.sandbox.spawn({ file: process.execPath, args: ['-e', script], cwd: '/', reads: [], writes: [], loadsCuda: true });
    expect(JSON.parse((await child.stdout?.toArray())?.join('') ?? '')).toEqual(['self/comm']);
  });

  it.each([
    ['the owner’s opt-in', { nativeKernels: false }, 'without --native-kernels'],
    ['a sandbox', { sandbox: bareProcess }, 'need the operating system’s sandbox'],
  ])('runs no kernel without %s', async (_what, change, why) => {
    const refusing = createKernelDriver({ ...machine, ...change });
    const { result } = await runKernelAttempt(refusing, KNOWN_SOURCES.ptx, { kernel: { ...KNOWN_LAUNCH, languages: ['ptx'] } });
    expect(result).toMatchObject({ ok: false, machineFailed: true, reason: expect.stringContaining(why) as string });
    expect(await refusing.fingerprint()).toMatchObject({ state: 'unhealthy' });
  });

  it('is chosen before WebGPU, unless the granted GPU is of another vendor', async () => {
    const gpus = gpuAccess({ ...SOFTWARE_GPU, LD_LIBRARY_PATH: `${machine.folder}:${SOFTWARE_GPU.LD_LIBRARY_PATH}` });
    const both = createKernelDriver({
      ...machine,
      gpus: { ...gpus, each: [{ name: 'Radeon', backend: 'vulkan', uuid: null, devices: [] }] },
    });
    const module = encodeSources(
      new Map([
        ['ptx', '.entry'],
        ['wgsl', KNOWN_SOURCES.wgsl],
      ]),
    );
    const attempt = { args: KNOWN_ARGS, kernel: { ...KNOWN_LAUNCH, languages: ['ptx', 'wgsl'] } } satisfies KernelAttempt;
    expect((await runKernelAttempt(both, module, attempt)).reason).toContain('the driver refuses the kernel');
    expect((await runKernelAttempt(both, module, { ...attempt, gpus: [{ index: 0, memoryMiB: 1 }] })).reason).toBe('');
  });

  it('runs on the granted GPU, within the reserved memory', async () => {
    const on = async (index: number, memoryMiB: number): Promise<string> =>
      (await run(KNOWN_SOURCES.ptx, { gpus: [{ index, memoryMiB }], kernel: { outputBytes: 70 * MIB } })).reason;
    expect(await on(1, 71)).toBe('');
    expect(await on(0, 71)).toBe('KERNEL_MEMORY: the output has 70 MiB, and a buffer may have 64 MiB on this GPU');
    expect(await on(1, 70)).toMatch(/^KERNEL_MEMORY: .* take 71 MiB, and 70 MiB of GPU memory are reserved/);
  });

  it('does not use a withheld GPU for a kernel without a grant', async () => {
    const each = machine.gpus?.each?.map((gpu, at) => ({ ...gpu, isWithheld: at === 0 }));
    const selective = createKernelDriver({ ...machine, gpus: machine.gpus && { ...machine.gpus, each } });
    const kernel = { ...KNOWN_LAUNCH, languages: ['ptx'], outputBytes: 70 * MIB } satisfies KernelAttempt['kernel'];
    expect((await runKernelAttempt(selective, KNOWN_SOURCES.ptx, { args: KNOWN_ARGS, input: new Uint8Array(12), kernel })).reason).toBe('');
  });

  it('blames the machine for a hardware error', () => expect(faultOf('CUDA_ERROR_ECC_UNCORRECTABLE').code).toBe('KERNEL_UNAVAILABLE'));

  it('takes more than 48 KiB of shared memory', async () => {
    expect((await run(KNOWN_SOURCES.ptx, { kernel: { sharedBytes: 98 * 1024 } })).reason).toBe('');
  });

  it('passes on the log of NVRTC', async () => {
    const { reason, stderr } = await run('extern "C" __global__ void known() {\n  nowhere = 1;\n}', { kernel: { languages: ['cu'] } });
    expect(reason).toBe('KERNEL_SOURCE: the CUDA source does not compile: kernel.cu(2): error: identifier "nowhere" is undefined');
    expect(stderr).toContain('nowhere = 1;');
  });

  it.each([
    ['PTX that the driver refuses', () => run('.entry known()'), /^KERNEL_SOURCE: .*Missing \.version directive.*CUDA_ERROR_INVALID_PTX$/],
    [
      'a mangled name',
      () => run(KNOWN_SOURCES.cu.replace('extern "C"', ''), { kernel: { languages: ['cu'] } }),
      /^KERNEL_LAUNCH: .*extern "C"/,
    ],
    [
      'too few arguments',
      () => run(KNOWN_SOURCES.ptx, { kernel: { scalars: [] } }),
      /^KERNEL_LAUNCH: .* have 8, 8, 4, 4 bytes, and the job passes 8, 8, 4:/,
    ],
    [
      'too many threads',
      () => run(KNOWN_SOURCES.ptx, { kernel: { block: [32, 32] } }),
      /^KERNEL_LAUNCH: kernel.block has 1024 threads, .* allows 512/,
    ],
    ['too deep a block', () => run(KNOWN_SOURCES.ptx, { kernel: { block: [1, 1, 65] } }), /^KERNEL_LAUNCH: .* allows 1024 × 1024 × 64/],
    [
      'too much shared memory',
      () => run(KNOWN_SOURCES.ptx, { kernel: { sharedBytes: 99 * 1024 } }),
      /^KERNEL_LAUNCH: kernel.sharedBytes .* allows 100352/,
    ],
    [
      'a failed allocation',
      () => run(KNOWN_SOURCES.ptx, { kernel: { outputBytes: 63 * MIB } }),
      /^KERNEL_MEMORY: .*CUDA_ERROR_OUT_OF_MEMORY$/,
    ],
    ['a fault on the GPU', () => runNamed('fault'), /^KERNEL_FAULT: .*CUDA_ERROR_ILLEGAL_ADDRESS/],
    ['a crash of its process', () => runNamed('crash'), /^KERNEL_CRASH: .*SIG(ILL|TRAP)/],
    ['an endless kernel', () => runNamed('endless', { limits: { memoryMiB: 256, timeoutSeconds: 2, outputMiB: 1 } }), /^KERNEL_TIMEOUT: /],
  ])('fails the attempt, and not the machine, for %s', async (_what, attempt, reason) => {
    const { result, output } = await attempt();
    expect([result, output]).toEqual([expect.objectContaining({ reason: expect.stringMatching(reason) as string }), null]);
    expect(result).not.toMatchObject({ machineFailed: true });
  });
});

describe('a command that reserves a GPU', () => {
  const { outputOf } = commandDriver({ gpus: machine.gpus });
  const script = `import ctypes
cuda, count, name = ctypes.CDLL('libcuda.so.1'), ctypes.c_int(), ctypes.create_string_buffer(64)
print(cuda.cuInit(0), cuda.cuDeviceGetCount(ctypes.byref(count)), count.value, cuda.cuDeviceGetName(name, 64, 0), name.value.decode())`;

  it('loads the driver from outside /usr, starts it, and sees only its granted GPU', async () => {
    const on = (index: number): Promise<string | null> =>
      outputOf({ run: ['python3', '-c', script], process: { gpus: 1 }, gpus: [{ index, memoryMiB: 1 }] });
    expect([await on(1), await on(0)]).toEqual(['0 0 1 0 Large double\n', '0 0 1 0 Small double\n']);
  });
});

describe.each([
  ['the example', readFileSync(path.join(ROOT, 'examples/pi/pi.ptx'), 'utf8')],
  ['the trial kernel', KNOWN_SOURCES.ptx],
])('the PTX of %s', (_what, ptx) => {
  it.each(['sm_75', 'sm_90', 'sm_120'])('assembles with ptxas for %s', (gpu) => {
    const file = path.join(machine.folder, 'kernel.ptx');
    writeFileSync(file, ptx);
    const { status, stderr } = spawnSync(PTXAS, ['--gpu-name', gpu, '--output-file', `${file}.cubin`, file], { encoding: 'utf8' });
    expect([status, stderr]).toEqual([0, '']);
  });
});

it('the self-test runs a command with each GPU, and names the CUDA call that fails', async () => {
  vi.stubEnv('LD_LIBRARY_PATH', machine.folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  const gpus = (machine.gpus?.each ?? []).map((gpu, at) => (at === 0 ? gpu : { ...gpu, uuid: 'GPU-gone' }));
  expect(await runGpuCommands(machine, gpus, machine.folder)).toMatchObject([
    { state: 'ok', detail: 'CUDA sees one GPU, and writes to its memory' },
    { state: 'fail', detail: expect.stringContaining('cuInit failed with CUDA error 100') },
  ]);
});
