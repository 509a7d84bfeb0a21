import { takenCores } from '#actors/services/scheduling/machine-ledger.ts';
import type { DeviceLedger } from '#contract/api/cluster-report.ts';
import { MIB } from '#contract/primitives.ts';

import { type FleetNode, isIdle } from './fleet-node.ts';

/** The node's capacity and claims as the API reports them, with one entry per GPU. */
export function nodeLedger(node: FleetNode): DeviceLedger {
  return {
    device: node.device,
    cores: node.machineCores,
    coresClaimed: takenCores(node.ledger),
    memoryBytes: node.memoryMiB * MIB,
    memoryClaimedBytes: node.ledger.main.shardsMiB * MIB,
    slots: node.slots,
    slotsFree: Math.max(0, node.freeSlots),
    gpus: node.gpus.map((gpu) => ({
      backend: gpu.backend,
      gpus: 1,
      gpusFree: isIdle(gpu) ? 1 : 0,
      vramBytes: gpu.totalMiB * MIB,
      vramClaimedBytes: gpu.totalMiB === 0 ? 0 : gpu.use.shardsMiB * MIB,
      vramUsedBytes: Math.ceil(gpu.use.modelsMiB + gpu.use.foreignMiB) * MIB,
    })),
  };
}
