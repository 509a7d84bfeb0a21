import {
  addClaim,
  type AwaitedLoad,
  type CallSide,
  type ResourceClaim,
  freeMiB,
  ledgerWithout,
  type MachineLedger,
  type MemoryUse,
  newLedger,
  removeClaim,
  useOf,
  modelsGivingWay,
  serversOf,
  takenCores,
} from '#actors/services/scheduling/machine-ledger.ts';
import type { AccessOffer } from '#contract/agent/access-order.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { type GpuTraits, gpuTraitsOf, isChosenGpu } from '#contract/agent/gpu-choice.ts';
import { type Ceilings, ceilingsOf } from '#contract/agent/machine-limits.ts';
import { isTooHot, type Vitals } from '#contract/agent/vitals.ts';
import { type EnvironmentLayout, layoutsOf, platformOf } from '#contract/environments/built-environment.ts';
import { CROSS_BUILDS, ENVIRONMENT_BUILDS } from '#contract/environments/environment-request.ts';
import { kernelLanguagesOf } from '#contract/jobs/kernels/kernel-needs.ts';
import { type KernelLanguage, runsOn } from '#contract/jobs/kernels/kernel-sources.ts';
import { machineClasses, type MachineClasses } from '#contract/jobs/machine-class.ts';
import type { GpuBackend, JobKind } from '#contract/jobs/requirements.ts';
import { type Membership, UNPOOLED } from '#contract/pools/pool-rules.ts';
import { MIB } from '#contract/primitives.ts';

import { rankOf, type Demand, claimantOf } from './demand.ts';

export type { ResourceClaim };

/** What model-room.ts knows and decides about a machine. */
interface NodeModels {
  /** The name of each model that the machine offers, and the MiB that it needs. */
  readonly own: readonly (readonly [name: string, needMiB: number])[];
  readonly downloads: boolean;
  /** The GPUs with their own memory that compute models. */
  readonly gpus: readonly number[];
  /** The memory needs of the models for which the machine keeps memory. */
  hostedMiB: number[];
  /** No other connected machine runs jobs that call models. */
  isOnlyWorker: boolean;
}

/** One GPU of a machine and the use of its memory. */
export interface NodeGpu {
  readonly backend: GpuBackend;
  /** The kernel languages that run on this GPU. */
  readonly languages: readonly KernelLanguage[];
  readonly traits: GpuTraits;
  /** The major version of NVIDIA's driver; undefined for other GPUs, and if it is unknown. */
  readonly driver?: number | undefined;
  readonly totalMiB: number;
  /** This GPU's part of the machine's ledger. */
  readonly use: MemoryUse;
}

/** A device as placement sees it: its capabilities, its condition, and its ledger. */
export interface FleetNode {
  readonly device: string;
  readonly os: Capabilities['os'];
  readonly arch: Capabilities['arch'];
  readonly kinds: readonly JobKind[];
  readonly platform: string;
  /** The agent can build environments for other platforms. */
  readonly buildsAcross: boolean;
  readonly systemVersion: string | undefined;
  /** The layouts of environments that the agent can mount. */
  readonly layouts: readonly EnvironmentLayout[];
  /** The machine's agent can build environments. It gets builds only if an admin has also made it a builder. */
  readonly canBuild: boolean;
  isBuilder: boolean;
  readonly kernelLanguages: readonly KernelLanguage[];
  readonly access: AccessOffer | undefined;
  trusted: boolean;
  membership: Membership;
  readonly models: NodeModels;
  readonly site: string | null;
  readonly sandboxRank: number;
  readonly ownSandbox?: Capabilities['ownSandbox'];
  readonly classes: MachineClasses;
  /** The cores that the machine has. */
  readonly machineCores: number;
  /** The cores that can be reserved: at least one per slot, because the operator may configure more slots than cores. */
  readonly cores: number;
  readonly memoryMiB: number;
  readonly slots: number;
  readonly gpus: readonly NodeGpu[];
  draining: boolean;
  /** The socket is disconnected, but the session may resume. */
  suspended: boolean;
  /** The time of its last heartbeat, on a monotonic clock. */
  lastSeenAt: number;
  vitals: Vitals;
  /** From the limits in `vitals`. */
  ceilings: Ceilings;
  /** The machine's agent suspends all work until the machine has cooled down. */
  tooHot: boolean;
  /** The load average per core. */
  load: number;
  freeSlots: number;
  hasDisplaced: boolean;
  /** The part of the free slots and cores that idle sessions lend. */
  readonly lent: { slots: number; cores: number };
  readonly ledger: MachineLedger;
}

export interface NodeOptions {
  readonly device: string;
  readonly capabilities: Capabilities;
  readonly vitals: Vitals;
  readonly ledger?: MachineLedger;
  readonly draining?: boolean;
  readonly trusted?: boolean | undefined;
  readonly membership?: Membership | undefined;
  readonly isBuilder?: boolean | undefined;
}

export function fleetNode({
  device,
  capabilities: c,
  vitals,
  ledger = newLedger(c, vitals),
  draining = false,
  isBuilder = false,
  trusted = false,
  membership = UNPOOLED,
}: NodeOptions): FleetNode {
  const kernelLanguages = kernelLanguagesOf(c.features);
  const node: FleetNode = {
    device,
    os: c.os,
    arch: c.arch,
    platform: platformOf(c),
    buildsAcross: c.features?.includes(CROSS_BUILDS) === true,
    kinds: c.kinds,
    systemVersion: c.systemVersion,
    layouts: layoutsOf(c.features),
    canBuild: c.features?.includes(ENVIRONMENT_BUILDS) === true,
    isBuilder,
    kernelLanguages,
    access: c.access,
    trusted,
    membership,
    models: {
      own: c.models.map(({ name, size, needsBytes = size }) => [name, Math.ceil(needsBytes / MIB)]),
      downloads: c.downloadsModels !== false,
      gpus: c.gpus.flatMap(({ engine, unified }, at) => (engine === undefined || unified === true ? [] : [at])),
      hostedMiB: [],
      isOnlyWorker: false,
    },
    site: c.site ?? null,
    sandboxRank: rankOf(c.sandbox),
    ownSandbox: c.ownSandbox,
    classes: machineClasses(c),
    machineCores: c.cores,
    cores: Math.max(c.cores, c.slots),
    memoryMiB: Math.floor(c.memoryBytes / MIB),
    slots: c.slots,
    gpus: c.gpus.map((gpu, index) => ({
      backend: gpu.backend,
      driver: (gpu.backend === 'cuda' && Number.parseInt(gpu.driver ?? '')) || undefined,
      traits: gpuTraitsOf(gpu),
      languages: kernelLanguages.filter((language) => runsOn(language, gpu)),
      totalMiB: Math.floor(gpu.memoryBytes / MIB),
      use: useOf(ledger, index),
    })),
    draining,
    suspended: false,
    lastSeenAt: 0,
    vitals,
    ceilings: ceilingsOf(undefined),
    // Assume that the machine was too hot, so that a warm one gets work only once it has cooled down.
    tooHot: true,
    load: 0,
    freeSlots: 0,
    hasDisplaced: false,
    lent: { slots: 0, cores: 0 },
    ledger,
  };
  readVitals(node, vitals);
  return node;
}

export function readVitals(node: FleetNode, vitals: Vitals): void {
  node.vitals = vitals;
  node.ceilings = ceilingsOf(vitals.limits);
  node.tooHot = isTooHot(vitals, node.tooHot);
}

/** Sums of fractional cores are inexact. */
export const CORES_TOLERANCE = 1e-6;

export function freeCores(node: FleetNode, demand?: Demand): number {
  return Math.min(node.cores, node.ceilings.cores) - takenCores(node.ledger, demand && sideOf(demand));
}

function sideOf({ policy, callsModels }: Demand): CallSide | undefined {
  if (policy.servesModel) return 'server';
  return callsModels === true ? 'caller' : undefined;
}

/** Beside displaced attempts, an attempt without a given memory limit may start with this fraction of its usual memory. */
const MIN_RESERVED_FRACTION = 0.75;

/** The memory that an attempt reserves here. It shrinks beside displaced attempts, so that what they keep forces no further suspension. */
export function reservedOn(node: FleetNode, { measured, memoryMiB }: Demand): number {
  if (measured === undefined) return memoryMiB;
  const { reservedMiB, peaksMiB } = measured;
  if (!node.hasDisplaced || peaksMiB.length > 0) return reservedMiB;
  return Math.min(reservedMiB, Math.max(freeMemoryMiB(node), Math.ceil(MIN_RESERVED_FRACTION * reservedMiB)));
}

export function freeMemoryMiB({ ledger, memoryMiB, ceilings }: FleetNode): number {
  return Math.floor(freeMiB(ledger.main, memoryMiB, ceilings.memoryMiB));
}

export function freeVramMiB({ use, totalMiB }: NodeGpu): number {
  return Math.max(0, Math.floor(freeMiB(use, totalMiB)));
}

/** An idle GPU still holds memory for its driver and its screen: less than `maxMiB`, and less than `maxPart` of its total. */
const IDLE_USE = { maxMiB: 1024, maxPart: 1 / 8 };

/** Whether a job may reserve the whole GPU. */
export function isIdle({ totalMiB, use }: NodeGpu): boolean {
  const maxMiB = totalMiB === 0 ? IDLE_USE.maxMiB : Math.min(IDLE_USE.maxMiB, totalMiB * IDLE_USE.maxPart);
  return use.shardsMiB === 0 && use.modelsMiB + use.foreignMiB < maxMiB;
}

/** Whether the GPU is of a kind that the job can use. */
export function suitsGpu({ backend, kernelLanguages, gpuChoice }: Demand, gpu: NodeGpu): boolean {
  if (!isChosenGpu(gpuChoice, gpu.traits) || (backend !== null && backend !== gpu.backend)) return false;
  return kernelLanguages?.some((language) => gpu.languages.includes(language)) ?? true;
}

export function hasDriverFor({ minDriver }: Demand, { driver = Infinity }: NodeGpu): boolean {
  return driver >= minDriver;
}

export function fitsGpu(demand: Demand, gpu: NodeGpu): boolean {
  if (!hasDriverFor(demand, gpu)) return false;
  return suitsGpu(demand, gpu) && (demand.vramMiB === null ? isIdle(gpu) : freeVramMiB(gpu) >= demand.vramMiB);
}

/**
 * Claims the demand's resources on the node, except the slot. The fitting GPUs with the least free memory go first, so that empty ones
 * stay empty. A demand that does not fit (an attempt from before a restart) takes what is available.
 *
 * @param running the GPUs of an attempt that runs already
 */
export function charge(node: FleetNode, demand: Demand, running?: readonly number[]): ResourceClaim {
  const taken: { index: number; memoryMiB: number }[] = [];
  for (let n = 0; n < demand.gpus; n++) {
    let best = -1;
    let leastFreeMiB = Number.POSITIVE_INFINITY;
    for (const [index, gpu] of node.gpus.entries()) {
      const free = gpu.totalMiB === 0 ? Number.MAX_VALUE : freeVramMiB(gpu);
      if (free < leastFreeMiB && fitsGpu(demand, gpu) && !taken.some((t) => t.index === index)) {
        best = index;
        leastFreeMiB = free;
      }
    }
    best = running?.[n] ?? best;
    const gpu = node.gpus[best];
    if (gpu === undefined) break;
    // A GPU whose driver reports no size is chosen last. A claim of nothing would leave it idle for the next shard.
    taken.push({ index: best, memoryMiB: demand.vramMiB ?? (gpu.totalMiB || node.memoryMiB) });
  }
  const { cores, diskMiB, inputMiB = 0 } = demand;
  const server = demand.server && { serves: demand.server.order.model };
  const side = sideOf(demand);
  return addClaim(node.ledger, { cores, side, memoryMiB: reservedOn(node, demand), diskMiB, inputMiB, gpus: taken, ...server });
}

export function refund(node: FleetNode, claim: ResourceClaim): void {
  removeClaim(node.ledger, claim);
}

/** Replaces a claim with one of another size. */
export function resize(
  node: FleetNode,
  claim: ResourceClaim,
  { cores, memoryMiB }: Pick<ResourceClaim, 'cores' | 'memoryMiB'>,
): ResourceClaim {
  refund(node, claim);
  return addClaim(node.ledger, { ...claim, cores, memoryMiB });
}

/** A copy of the machine on which these amounts and slots are free as well. An amount may be a part of a claim. */
export function without(node: FleetNode, amounts: readonly ResourceClaim[] | 'shards', slots = 0): FleetNode {
  const ledger = ledgerWithout(node.ledger, amounts);
  const gpus = node.gpus.map((gpu, index) => ({ ...gpu, use: useOf(ledger, index) }));
  return { ...node, freeSlots: node.freeSlots + slots, ledger, gpus };
}

/** A copy of the machine without the models that give way to this demand or to any job, and without their servers. */
export function withoutModels(node: FleetNode, demand?: Demand): FleetNode {
  if (node.ledger.models.length === 0) return node;
  const yielding = modelsGivingWay(node.ledger, claimantOf(demand));
  return without(node, [...yielding, ...serversOf(node.ledger, yielding)]);
}

/** The load of a model that waits for memory on this machine, if any. */
export function awaitedLoad({ ledger }: FleetNode): AwaitedLoad | undefined {
  return ledger.awaited;
}
