import path from 'node:path';

import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { type Ask, run } from '#agent/telemetry/run.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

/** A GPU that only draws a desktop reports a few percent. */
const BUSY_PERCENT = 10;
const QUERY = ['--query-gpu=uuid,utilization.gpu', '--format=csv,noheader,nounits'];

/** Whether one of these GPUs is computing. Only the drivers of NVIDIA and AMD report this. Never rejects. */
export async function isAnyGpuBusy(
  gpus: readonly Pick<FoundGpu, 'backend' | 'uuid' | 'pci'>[],
  root = '/',
  ask: Ask = run,
): Promise<boolean> {
  const listed = gpus.some(({ backend }) => backend === 'cuda') ? await ask('nvidia-smi', QUERY).catch(() => '') : '';
  return gpus.some(({ uuid, pci }) => {
    const percent = listed.split(`${uuid}, `)[1] ?? readKernelFile(path.join(root, 'sys/bus/pci/devices', pci ?? '', 'gpu_busy_percent'));
    return Number.parseInt(percent, 10) >= BUSY_PERCENT;
  });
}
