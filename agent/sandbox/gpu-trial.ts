import { access, constants, open } from 'node:fs/promises';

import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { messageOf } from '#runtime/errors.ts';

import { gpuAccess } from './gpu-access.ts';
import type { Sandbox } from './sandbox.ts';
import { ProbeTimedOut, testDevices, TIMEOUT_FIX } from './self-test.ts';

/** Finds out whether jobs can open the device files of a GPU. A container lists its host's cards in /sys, also those that it was not given. */

interface DeviceProblem {
  readonly reason: string;
  readonly fix: string;
}

/** The files without which nothing computes. N stands for the GPU's number. */
const NEEDED = {
  nvidia: ['/dev/nvidiaN', '/dev/nvidiactl', '/dev/nvidia-uvm'],
  wsl: ['/dev/dxg'],
  other: ['/dev/dri/renderDN'],
};
const MISSING_DEVICE_FIX = {
  nvidia: 'run `sudo nvidia-modprobe -u -c=0`, or start the container with `--gpus all`, and restart the agent',
  other: 'load the GPU’s driver, or start the container with `--device /dev/dri`, and restart the agent',
};
const PERMISSION_FIX = 'let a group such as render read and write the file, add the agent’s user to it, and restart the agent';

/**
 * Returns the trial of the GPU with an index in `gpus`, which resolves to null if jobs can use it.
 *
 * @param root CORPGRID_SYSTEM_ROOT, a fake system tree in tests. Its NVIDIA GPUs pass without a trial
 */
export function deviceTrial(gpus: readonly FoundGpu[], sandbox: Sandbox, root = '/'): (at: number) => Promise<DeviceProblem | null> {
  const { each = [] } = process.platform === 'linux' && gpus.length > 0 ? gpuAccess(process.env, gpus, root) : {};
  return async (at) => {
    const gpu = each[at];
    if (gpu === undefined || (gpu.backend === 'cuda' && root !== '/')) return null;
    const vendor = gpu.backend === 'cuda' ? 'nvidia' : 'other';
    const fileOf = (name: string): string | undefined => gpu.devices.find((file) => file.replace(/\d+$/, 'N').endsWith(name));
    const needed = NEEDED.wsl.every(fileOf) ? NEEDED.wsl : NEEDED[vendor];
    const missing = needed.find((name) => fileOf(name) === undefined);
    if (missing !== undefined) return { reason: `the agent finds no device file ${missing} for it`, fix: MISSING_DEVICE_FIX[vendor] };
    // The grade `own` lets CUDA write to /proc, where root could change the kernel's settings.
    if (sandbox.own !== undefined && needed !== NEEDED.other && (await canSetKernel()))
      return { reason: 'in the grade "own", its jobs could change the kernel’s settings', fix: 'run the agent as an ordinary user' };
    const files = needed.flatMap((name) => fileOf(name) ?? []);
    const trial = sandbox.takesPrograms ? testDevices(sandbox, files) : openAsAgent(files);
    const failure = await trial.catch((error: unknown) => (error instanceof ProbeTimedOut ? error : messageOf(error)));
    if (failure instanceof ProbeTimedOut) return { reason: failure.message, fix: TIMEOUT_FIX };
    return failure === null ? null : { reason: `a job cannot open its device: ${failure}`, fix: PERMISSION_FIX };
  };
}

function canSetKernel(): Promise<boolean> {
  return access('/proc/sys/kernel/core_pattern', constants.W_OK).then(
    () => true,
    () => false,
  );
}

/** Where no commands run, only GPU kernels use a GPU, and they run as the agent's user. */
async function openAsAgent(files: readonly string[]): Promise<null> {
  for (const file of files) await (await open(file, 'r+')).close();
  return null;
}
