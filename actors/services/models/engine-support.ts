import type { Capabilities } from '#contract/agent/link/hello.ts';
import { ONNX_PLATFORMS } from '#contract/gguf/gguf-onnx.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { ServingMachine } from '#actors/model-pool/model-pool.protocol.ts';

/** A device that has been absent for longer is not expected back. */
const RECENT_MS = 30 * 24 * 3_600_000;

export function engineSupportOf({ os, arch, gpus }: Capabilities): { runsOnnx: boolean; hasModelGpu: boolean } {
  return {
    runsOnnx: ONNX_PLATFORMS.includes(`${os}-${arch}`),
    hasModelGpu: gpus.some(({ engine }) => engine !== undefined),
  };
}

/** The devices that recently offered to serve stored models. A retired one counts if it had a GPU, because its pool may grow again. */
export function recentMachines(devices: readonly DeviceRow[], now: number): ServingMachine[] {
  return devices.flatMap(({ capabilities, state, retired, lastSeenAt }) => {
    if (capabilities === null || !capabilities.kinds.includes('inference') || capabilities.downloadsModels === false) return [];
    if (now - (lastSeenAt ?? 0) > RECENT_MS) return [];
    const support = engineSupportOf(capabilities);
    const isExpected = retired === true ? support.hasModelGpu : state !== 'revoked';
    return isExpected ? { ...support, memoryBytes: capabilities.memoryBytes, gpuBytes: 0 } : [];
  });
}
