import type { Capabilities } from '#contract/agent/agent-link.ts';
import { isTooHot, type Vitals } from '#contract/agent/vitals.ts';
import { machineClasses, type MachineClasses } from '#contract/jobs/machine-class.ts';
import { PROCESS_TREE } from '#contract/jobs/process-fields.ts';
import type { GpuBackend, JobKind } from '#contract/jobs/requirements.ts';
import { MIB } from '#contract/primitives.ts';

import { rankOf, type Demand } from './demand.ts';

/** A part of a machine's own memory, and of that of each of its GPUs. */
export interface MemoryShare {
  readonly memoryMiB: number;
  readonly vramMiB: readonly number[];
}

/** One GPU of a machine and what is taken of it. */
export interface NodeGpu {
  readonly backend: GpuBackend;
  readonly totalMiB: number;
  /** Promised to attempts of ours. */
  claimedMiB: number;
  /** In use by others than our attempts, models included. */
  foreignMiB: number;
  /** The same by the device's ledger. */
  takenMiB: number;
}

/**
 * A device as placement sees it: what it can do, how it is, and the ledger of what our attempts were promised. Free is what
 * is neither promised nor used by others. What others use is the agent's reading of all use, less what was promised when it
 * read: attempts count as using all of their promise. The device's ledger says the same with the models that no reading shows yet:
 * the greater of the two counts, so nothing counts twice.
 */
export interface FleetNode {
  readonly device: string;
  readonly os: Capabilities['os'];
  readonly arch: Capabilities['arch'];
  readonly kinds: readonly JobKind[];
  readonly hasProcessTree: boolean;
  readonly site: string | null;
  readonly sandboxRank: number;
  readonly classes: MachineClasses;
  /** As the machine has them. */
  readonly machineCores: number;
  /** As they are promised, one for each slot at least: more slots than cores are the operator's word. */
  readonly cores: number;
  readonly memoryMiB: number;
  readonly slots: number;
  readonly gpus: readonly NodeGpu[];
  draining: boolean;
  /** The socket is lost; the session may come back. */
  suspended: boolean;
  /** Its last heartbeat, by a monotonic clock. */
  heardAt: number;
  vitals: Vitals;
  /** Its agent holds all work until it has cooled down. */
  tooHot: boolean;
  foreignMemoryMiB: number;
  takenMemoryMiB: number;
  /** Load average over cores. */
  load: number;
  freeSlots: number;
  claimedCores: number;
  claimedMemoryMiB: number;
  claimedDiskMiB: number;
}

export interface NodeOptions {
  readonly device: string;
  readonly capabilities: Capabilities;
  readonly vitals: Vitals;
  readonly draining?: boolean;
}

export function fleetNode({ device, capabilities: c, vitals, draining = false }: NodeOptions): FleetNode {
  const node: FleetNode = {
    device,
    os: c.os,
    arch: c.arch,
    kinds: c.kinds,
    hasProcessTree: c.features?.includes(PROCESS_TREE) === true,
    site: c.site ?? null,
    sandboxRank: rankOf(c.sandbox),
    classes: machineClasses(c),
    machineCores: c.cores,
    cores: Math.max(c.cores, c.slots),
    memoryMiB: Math.floor(c.memoryBytes / MIB),
    slots: c.slots,
    gpus: c.gpus.map(({ backend, memoryBytes }) => ({
      backend,
      totalMiB: Math.floor(memoryBytes / MIB),
      claimedMiB: 0,
      foreignMiB: 0,
      takenMiB: 0,
    })),
    draining,
    suspended: false,
    heardAt: 0,
    vitals,
    // For a warm machine, it is unknown whether it has been too hot.
    tooHot: true,
    foreignMemoryMiB: 0,
    takenMemoryMiB: 0,
    load: 0,
    freeSlots: 0,
    claimedCores: 0,
    claimedMemoryMiB: 0,
    claimedDiskMiB: 0,
  };
  readVitals(node, vitals);
  return node;
}

export function readVitals(node: FleetNode, vitals: Vitals): void {
  node.vitals = vitals;
  node.tooHot = isTooHot(vitals, node.tooHot);
  for (const [i, gpu] of node.gpus.entries()) {
    const used = vitals.gpuUsedBytes[i] ?? null;
    gpu.foreignMiB = used === null ? 0 : Math.max(0, Math.ceil(used / MIB) - gpu.claimedMiB);
  }
}

/** `load` is the load average of the whole machine. */
export function readLoad(node: FleetNode, { load, memoryFreeBytes }: { load: number; memoryFreeBytes: number }): void {
  node.load = load / node.cores;
  // A machine that sends heartbeats always has some left, so 0 means that the agent could not read it.
  if (memoryFreeBytes === 0) return;
  node.foreignMemoryMiB = Math.max(0, node.memoryMiB - Math.floor(memoryFreeBytes / MIB) - node.claimedMemoryMiB);
}

/** What the device's ledger says that jobs cannot have. */
export function readTaken(node: FleetNode, { memoryMiB, vramMiB }: MemoryShare): void {
  node.takenMemoryMiB = memoryMiB;
  for (const [i, gpu] of node.gpus.entries()) gpu.takenMiB = vramMiB[i] ?? 0;
}

/** What jobs were promised; null when that is what the device was told last. */
export function promisedSince({ claimedMemoryMiB, gpus }: FleetNode, told?: MemoryShare): MemoryShare | null {
  if (claimedMemoryMiB === told?.memoryMiB && gpus.every(({ claimedMiB }, i) => claimedMiB === told.vramMiB[i])) return null;
  return { memoryMiB: claimedMemoryMiB, vramMiB: gpus.map(({ claimedMiB }) => claimedMiB) };
}

export function freeCores(node: FleetNode): number {
  return node.cores - node.claimedCores;
}

export function freeMemoryMiB(node: FleetNode): number {
  return node.memoryMiB - node.claimedMemoryMiB - Math.max(node.foreignMemoryMiB, node.takenMemoryMiB);
}

export function freeVramMiB(gpu: NodeGpu): number {
  return Math.max(0, gpu.totalMiB - gpu.claimedMiB - Math.max(gpu.foreignMiB, gpu.takenMiB));
}

/** Memory that this demand takes of this GPU: the whole of it when it asks for no part. */
function shareOf(demand: Demand, gpu: NodeGpu): number {
  return demand.vramMiB ?? gpu.totalMiB;
}

export function fitsGpu(demand: Demand, gpu: NodeGpu): boolean {
  return (demand.backend === null || demand.backend === gpu.backend) && freeVramMiB(gpu) >= shareOf(demand, gpu);
}

/** What a lease took, so that the very same is given back. */
export interface Claim {
  readonly cores: number;
  readonly memoryMiB: number;
  readonly diskMiB: number;
  readonly gpus: readonly { readonly index: number; readonly memoryMiB: number }[];
}

/**
 * Takes what the demand needs of the node, its slot not counted. GPUs with the least free memory that fits are taken first,
 * so that whole ones stay whole. A demand that does not fit (an attempt from before a restart) takes what there is.
 */
export function charge(node: FleetNode, demand: Demand): Claim {
  const taken: { index: number; memoryMiB: number }[] = [];
  for (let n = 0; n < demand.gpus; n++) {
    let best = -1;
    let least = Number.POSITIVE_INFINITY;
    for (const [index, gpu] of node.gpus.entries()) {
      const free = freeVramMiB(gpu);
      if (free < least && fitsGpu(demand, gpu) && !taken.some((t) => t.index === index)) {
        best = index;
        least = free;
      }
    }
    const gpu = node.gpus[best];
    if (gpu === undefined) break;
    const memoryMiB = shareOf(demand, gpu);
    gpu.claimedMiB += memoryMiB;
    taken.push({ index: best, memoryMiB });
  }
  const { cores, memoryMiB, diskMiB } = demand;
  node.claimedCores += cores;
  node.claimedMemoryMiB += memoryMiB;
  node.claimedDiskMiB += diskMiB;
  return { cores, memoryMiB, diskMiB, gpus: taken };
}

export function refund(node: FleetNode, claim: Claim): void {
  node.claimedCores -= claim.cores;
  node.claimedMemoryMiB -= claim.memoryMiB;
  node.claimedDiskMiB -= claim.diskMiB;
  for (const { index, memoryMiB } of claim.gpus) {
    const gpu = node.gpus[index];
    if (gpu !== undefined) gpu.claimedMiB -= memoryMiB;
  }
}
