import { existsSync, readdirSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Place } from '#agent/drivers/run-confined.ts';
import type { GpuAccess } from '#agent/sandbox/sandbox.ts';

import { createKernelExecutor, WEBGPU } from './kernel-executor.ts';

/** What the drivers of all makers talk to their cards by. */
const DEVICES = /^(nvidia(\d+|ctl|-uvm|-uvm-tools|-modeset)|kfd|dxg)$/;
/** Settings of a driver's library that whoever runs the agent may have made. */
const SETTINGS = ['VK_DRIVER_FILES', 'VK_ICD_FILENAMES', 'LD_LIBRARY_PATH', 'CORPGRID_SOFTWARE_GPU'];

/** How a process gets at the GPUs of this machine. */
export function gpuAccess(environment: Readonly<Record<string, string | undefined>> = process.env): GpuAccess {
  const inFolder = (folder: string, name: RegExp): string[] =>
    existsSync(folder) ? readdirSync(folder).flatMap((each) => (name.test(each) ? [path.join(folder, each)] : [])) : [];
  const devices = process.platform === 'linux' ? [...inFolder('/dev', DEVICES), ...inFolder('/dev/dri', /^renderD\d+$/)] : [];
  const settings = SETTINGS.flatMap((name) => (environment[name] === undefined ? [] : [[name, environment[name]] as const]));
  return { devices, environment: Object.fromEntries(settings) };
}

const SHADER = `
@group(0) @binding(0) var<storage, read> numbers: array<u32>;
@group(0) @binding(1) var<storage, read_write> sums: array<u32>;
@compute @workgroup_size(1) fn main(@builtin(global_invocation_id) id: vec3<u32>) { sums[id.x] = numbers[id.x] + id.x; }`;

export const isInstalled = (): boolean => existsSync(WEBGPU);

/**
 * Runs a small kernel on this machine as it would run one for others.
 *
 * @param folder for a moment's files
 * @returns why none runs here; null: they do
 */
export async function tryKernel(place: Place, gpus: GpuAccess, folder: string): Promise<string | null> {
  const own = await mkdtemp(path.join(folder, 'kernel-'));
  try {
    const [modulePath, inputPath, outputPath] = ['module', 'input', 'output'].map((name) => path.join(own, name)) as [
      string,
      string,
      string,
    ];
    await writeFile(modulePath, SHADER);
    await writeFile(inputPath, Buffer.from(Uint32Array.of(40, 50, 60).buffer));
    const result = await createKernelExecutor(place, gpus).run({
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
