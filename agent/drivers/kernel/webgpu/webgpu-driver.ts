import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { completeOutput } from '#agent/drivers/complete-output.ts';
import type { Driver, DriverContext } from '#agent/drivers/driver.ts';
import { installCommand } from '#agent/engines/engines.ts';

import { runKernel, WEBGPU } from './run-kernel.ts';

const GPUS_OFF = 'jobs may not use the GPUs of this machine';

const SHADER = `
@group(0) @binding(0) var<storage, read> numbers: array<u32>;
@group(0) @binding(1) var<storage, read_write> sums: array<u32>;
@compute @workgroup_size(1) fn main(@builtin(global_invocation_id) id: vec3<u32>) { sums[id.x] = numbers[id.x] + id.x; }`;

/**
 * Runs GPU kernels with WebGPU (Dawn), each attempt in its own process. WebGPU is designed for untrusted shaders, which reach only their own
 * buffers. The process also runs in the operating system's sandbox, with access to the GPU devices.
 */
export function createWebGpuDriver(context: DriverContext): Driver {
  const { gpus, trialFolder } = context;
  const run: Driver['run'] = (request) =>
    gpus === null
      ? Promise.resolve({ ok: false, reason: GPUS_OFF, machineFailed: true })
      : completeOutput(request, () => runKernel(context, gpus, request));
  return {
    kind: 'kernel',
    async fingerprint() {
      if (gpus === null) return { state: 'undetected', reason: GPUS_OFF };
      if (!existsSync(WEBGPU))
        return { state: 'undetected', reason: `WebGPU is not installed; \`${installCommand('webgpu')}\` installs it` };
      const reason = await runTrial(run, trialFolder);
      return reason === null ? { state: 'healthy' } : { state: 'unhealthy', reason };
    },
    run,
  };
}

/** Runs a small kernel and checks its output. Returns the cause of a failure, or null. */
async function runTrial(run: Driver['run'], folder: string): Promise<string | null> {
  const own = await mkdtemp(path.join(folder, 'kernel-'));
  try {
    const [modulePath, inputPath, outputPath] = ['module', 'input', 'output'].map((name) => path.join(own, name)) as [
      string,
      string,
      string,
    ];
    await writeFile(modulePath, SHADER);
    await writeFile(inputPath, Buffer.from(Uint32Array.of(40, 50, 60).buffer));
    const result = await run({
      modulePath,
      inputPath,
      outputPath,
      args: [],
      kernel: { workgroups: [3], outputBytes: 12, steps: 1 },
      limits: { memoryMiB: 256, timeoutSeconds: 30, outputMiB: 1 },
      signal: new AbortController().signal,
    });
    if (!result.ok) return result.reason;
    const sums = new Uint32Array(new Uint8Array(await readFile(outputPath)).buffer);
    return sums.join() === '40,51,62' ? null : `its GPU computes wrongly: ${sums.join()} instead of 40,51,62`;
  } finally {
    await rm(own, { recursive: true, force: true });
  }
}
