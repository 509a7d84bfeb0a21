import type { DriverContext } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { planGpus } from '#agent/inference/gpu-plan.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { deviceTrial } from '#agent/sandbox/gpu-trial.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';

import { type Finding, ok, REPORT, runCheck, type Verdict, warn } from './finding.ts';
import { outputOfTrial, TRIAL_PROCESS } from './trial-jobs.ts';

/** Runs a command with each GPU, as `run --gpus 1` does, which uses that GPU through its driver's library. */

const CUDA = `
from ctypes import *
cuda = CDLL('libcuda.so.1')
def call(name, *args):
    error = getattr(cuda, name)(*args)
    if error:
        raise SystemExit(f'{name} failed with CUDA error {error}')
count = c_int()
device = c_int()
context = c_void_p()
address = c_uint64()
result = create_string_buffer(4)
call('cuInit', 0)
call('cuDeviceGetCount', byref(count))
assert count.value == 1, f'CUDA sees {count.value} GPUs instead of one'
call('cuDeviceGet', byref(device), 0)
call('cuDevicePrimaryCtxRetain', byref(context), device)
call('cuCtxSetCurrent', context)
call('cuMemAlloc_v2', byref(address), c_size_t(4))
call('cuMemsetD8_v2', address, ord('x'), c_size_t(4))
call('cuCtxSynchronize')
call('cuMemcpyDtoH_v2', result, address, c_size_t(4))
assert result.raw == b'xxxx', 'the GPU returned wrong bytes'
print('CUDA sees one GPU, and writes to its memory')`;

const METAL = `
from ctypes import *
CDLL('/System/Library/Frameworks/CoreGraphics.framework/CoreGraphics')
create = CDLL('/System/Library/Frameworks/Metal.framework/Metal').MTLCreateSystemDefaultDevice
create.restype = c_void_p
assert create(), 'Metal finds no GPU'
print('Metal opens the GPU')`;

const VULKAN = `count=$(vulkaninfo --summary | grep -c 'deviceType.*_GPU')
[ "$count" = 1 ] || { echo "Vulkan sees $count GPUs instead of one" >&2; exit 1; }
echo 'Vulkan sees one GPU'`;

const PROBES = {
  cuda: { needs: 'python3', argv: ['python3', '-c', CUDA] },
  metal: { needs: 'python3', argv: ['python3', '-c', METAL] },
  vulkan: { needs: 'vulkaninfo', argv: ['sh', '-c', VULKAN] },
} as const;
/** Prints nothing if the sandbox lacks the program `$0`. */
const IF_INSTALLED = 'command -v "$0" >/dev/null || exit 0; exec "$@"';
const LIMITS = { memoryMiB: 2048, timeoutSeconds: 120, outputMiB: 1 };

/** One finding for each GPU that an agent would offer to commands. `checkGpus` explains the others. */
export async function runGpuCommands(context: DriverContext, gpus: readonly FoundGpu[], root: string | undefined): Promise<Finding[]> {
  if (!context.sandbox.takesPrograms) return [];
  const { notOffered } = await planGpus(gpus, {
    selection: 'auto',
    environment: process.env,
    tryEngine: () => Promise.resolve({ reason: 'commands need no engine' }),
    tryDevices: deviceTrial(gpus, context.sandbox, root),
  });
  const withGpus = { ...context, gpus: gpuAccess(process.env, gpus, root) };
  const findings: Finding[] = [];
  for (const [index, gpu] of gpus.entries())
    if (!notOffered?.[index]) findings.push(await runCheck(`command on gpu ${index}`, () => runProbe(withGpus, gpu, index), REPORT));
  return findings;
}

async function runProbe(context: DriverContext, { backend }: FoundGpu, index: number): Promise<Verdict> {
  const isWindows = process.platform === 'win32';
  if (isWindows && backend !== 'cuda') return ok('not run: on Windows, this check covers only NVIDIA’s GPUs');
  const probe = PROBES[backend];
  const argv = isWindows ? ['nvidia-smi', '-L'] : ['/bin/sh', '-c', IF_INSTALLED, probe.needs, ...probe.argv];
  const request = { process: { ...TRIAL_PROCESS, argv, gpus: 1 }, gpus: [{ index, memoryMiB: 0 }], limits: LIMITS };
  const { output } = await outputOfTrial(createProcessDriver(context), context.trialFolder, request);
  return output === '' ? warn(`not run: this check needs ${probe.needs}`, `install ${probe.needs} with the system’s packages`) : ok(output);
}
