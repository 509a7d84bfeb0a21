import { hasSystemFor } from '#contract/environments/built-environment.ts';
import { freeMiB } from '#actors/services/scheduling/machine-ledger.ts';
import { accessBlock } from '#contract/agent/access-order.ts';
import { forbidsExec, forbidsOwnerAny } from '#contract/agent/machine-limits.ts';
import { modelBarOf } from '#contract/agent/model-bars.ts';
import { isDiskFull, isMeteredOut } from '#contract/agent/vitals.ts';
import { holdsInputs, inputsBlock } from '#contract/data/job-sizes.ts';
import { permits } from '#contract/inference/model-settings.ts';
import type { ClassBy } from '#contract/jobs/machine-class.ts';
import type { DeviceReason } from '#contract/jobs/why-pending.ts';
import { ownSandboxBar } from '#contract/pools/own-sandbox.ts';
import { mayHave } from '#contract/pools/pool-rules.ts';
import { MIB } from '#contract/primitives.ts';

import { type Demand, slotsOf } from './demand.ts';
import {
  fitsGpu,
  freeCores,
  freeMemoryMiB,
  hasDriverFor,
  reservedOn,
  suitsGpu,
  type FleetNode,
  without,
  withoutModels,
} from './fleet-node.ts';
import { crowdsOutModel } from './model-room.ts';

/** The record of a device with one app (module). */
export interface Reputation {
  readonly quarantined: boolean;
  /** The device gets no work of this app before this wall-clock time, in milliseconds. */
  readonly backoffUntil: number;
}

/**
 * Why this machine may not run this job, permanently or for now; null if it may. Other attempts matter only to a model server. Mains power
 * is required unless the job or the machine allows battery, and an unknown power source does not count as mains.
 */
export function eligibilityBlock(node: FleetNode, demand: Demand, reputation: Reputation | undefined, at: number): DeviceReason | null {
  const { constraints: c } = demand;
  const { vitals } = node;
  if (!mayHave(node.membership, demand.scope)) return 'pool';
  if (node.draining) return 'draining';
  if (vitals.paused !== undefined) return vitals.outsideHours === true ? 'hours' : 'paused';
  if (node.suspended) return 'suspended';
  if (!node.kinds.includes(demand.kind)) return 'kind';
  if (ownSandboxBar(node.ownSandbox, node.membership, demand.scope) !== null) return 'sandbox';
  if (demand.isBuild && !node.isBuilder) return 'builder';
  if (demand.isBuild && !node.canBuild) return 'kind';
  if (demand.isCrossBuild && !node.buildsAcross) return 'os';
  if (demand.kernelLanguages?.some((language) => node.kernelLanguages.includes(language)) === false) return 'kind';
  if (c.os !== undefined && !c.os.includes(node.os)) return 'os';
  if (c.arch !== undefined && !c.arch.includes(node.arch)) return 'arch';
  if (demand.isCaptured === true && !node.layouts.includes('root')) return 'environment';
  if (demand.environments.length > 0) {
    const built = demand.environments.find(({ platform }) => platform === node.platform);
    if (built === undefined) return 'arch';
    if (!node.layouts.includes(built.layout) || !hasSystemFor(built, node.systemVersion)) return 'environment';
  }
  const accessReason = demand.access === undefined ? null : accessBlock(demand.access, node.access, node.trusted);
  if (accessReason !== null) return accessReason;
  if (c.trusted === true && !node.trusted) return 'untrusted';
  if (c.sites !== undefined && (node.site === null || !c.sites.includes(node.site))) return 'site';
  if (c.excludeDevices?.includes(node.device) === true) return 'excluded';
  if (node.sandboxRank < demand.sandboxRank) return 'sandbox';
  if (demand.policy.needsExec && (node.os !== 'linux' || node.ownSandbox !== undefined || forbidsExec(vitals.limits))) return 'exec';
  if (node.cores < demand.cores) return 'coresTotal';
  if (node.memoryMiB < demand.memoryMiB) return 'memoryTotal';
  if (demand.gpus > 0) {
    let offered = 0;
    let large = 0;
    for (const gpu of node.gpus) {
      if (!suitsGpu(demand, gpu)) continue;
      if (!hasDriverFor(demand, gpu)) return 'driver';
      offered += 1;
      if (demand.vramMiB === null || gpu.totalMiB >= demand.vramMiB) large += 1;
    }
    if (offered < demand.gpus) return 'backend';
    if (large < demand.gpus) return 'vramTotal';
  }
  if (node.ceilings.cores < demand.cores) return 'coresLimit';
  if (node.ceilings.memoryMiB < demand.memoryMiB) return 'memoryLimit';
  if (node.ceilings.diskMiB < Math.max(demand.diskMiB, (demand.cachedMiB ?? 0) + (demand.inputMiB ?? 0))) return 'diskLimit';
  if (c.power === 'mains' && vitals.power !== 'mains' && vitals.worksOnBattery !== true) return 'power';
  if (vitals.owner === 'present' || vitals.owner === 'unknown') {
    if (c.owner === 'away') return 'owner';
    if (forbidsOwnerAny(vitals.limits)) return 'ownerAny';
  }
  if (isMeteredOut(vitals)) return 'metered';
  if (node.tooHot || (vitals.celsius !== null && vitals.celsius > c.maxCelsius)) return 'temperature';
  if (isDiskFull(vitals)) return 'diskFull';
  if (reputation?.quarantined === true) return 'quarantine';
  if (reputation !== undefined && reputation.backoffUntil > at) return 'backoff';
  return demand.server === undefined ? null : serverBlock(node, demand.server);
}

/** A model server must also be where its model and its requests may be. */
function serverBlock(node: FleetNode, { order, purpose }: NonNullable<Demand['server']>): DeviceReason | null {
  const { scope, limits, device, avoided = [] } = purpose;
  if (avoided.includes(node.device)) return 'excluded';
  if (!node.kinds.includes('inference')) return 'kind';
  if (scope !== undefined && !mayHave(node.membership, scope)) return 'pool';
  const traits = { trusted: node.trusted, site: node.site, pools: node.membership.pools };
  if (!permits(limits, traits) || !permits(scope?.limits ?? {}, traits) || (device ?? node.device) !== node.device) return 'excluded';
  if (modelBarOf(node.vitals) !== undefined) return 'owner';
  // A machine has one replica of a model. In `roomBlock`, this rule would make a second replica evict the first.
  return [...node.ledger.shards].some(({ serves }) => serves === order.model) ? 'slots' : null;
}

/** Why a machine that may run the job has no free capacity for it; null when it has. */
export function roomBlock(node: FleetNode, demand: Demand): DeviceReason | null {
  if (node.freeSlots < slotsOf(demand)) return 'slots';
  if (freeCores(node, demand) < demand.cores) return node.ceilings.cores < node.cores ? 'limitReached' : 'cores';
  const { ledger, ceilings } = node;
  if (ledger.awaited !== undefined) return 'memory';
  const memoryMiB = reservedOn(node, demand);
  if (freeMemoryMiB(node) < memoryMiB) return freeMiB(ledger.main, Infinity, ceilings.memoryMiB) < memoryMiB ? 'limitReached' : 'memory';
  if (demand.diskMiB > 0 && ceilings.diskMiB - ledger.diskMiB < demand.diskMiB) return 'limitReached';
  const { diskFreeBytes } = node.vitals;
  // An unreadable disk does not exclude a job that requests no disk space.
  if (demand.diskMiB > 0 && (diskFreeBytes === null || diskFreeBytes / MIB - ledger.diskMiB < demand.diskMiB)) return 'disk';
  if (!holdsInputs(node.vitals, demand, ledger.diskMiB + ledger.inputMiB + demand.diskMiB)) return 'disk';
  if (demand.gpus > 0) {
    let fitting = 0;
    for (const gpu of node.gpus) if (fitsGpu(demand, gpu)) fitting += 1;
    if (fitting < demand.gpus) return 'vram';
  }
  return demand.callsModels === true && crowdsOutModel(node, demand) ? 'models' : null;
}

/** Why the machine cannot take a shard that needs more memory or disk than its job's demand says; null if it can, or for any other shard. */
export function largeShardBlock(node: FleetNode, demand: Demand | undefined): DeviceReason | null {
  if (demand?.hasOwnLimit === true && freeMemoryMiB(node) < demand.memoryMiB) return 'memory';
  return demand === undefined ? null : inputsBlock(node.vitals, demand, node.ledger.diskMiB + node.ledger.inputMiB + demand.diskMiB);
}

/** The machine would have capacity if no attempts ran there; use by other programs and models, and a full disk, still count. */
export function hasRoomAlone(node: FleetNode, demand: Demand): boolean {
  return roomBlock(without(node, 'shards', node.slots - node.freeSlots), demand) === null;
}

/** Whether only the models that give way to jobs keep an attempt from the machine. */
export function isBlockedByModels(node: FleetNode, demand: Demand): boolean {
  return node.ledger.models.length > 0 && roomBlock(node, demand) !== null && roomBlock(withoutModels(node, demand), demand) === null;
}

/** The principals whose devices work or have voted on a shard. */
export interface OwnerBar {
  add(device: string): void;
  blocks(node: Pick<FleetNode, 'device' | 'trusted'>): 'sameOwner' | 'sameSource' | null;
}

/** The machines that may not get another attempt of one shard. */
export interface ShardBars {
  /** Devices that hold an attempt of the shard or voted on it, and those that count as the same voter. */
  readonly devices: ReadonlySet<string>;
  /** The sites that already have an attempt of the shard, if the job spreads over sites. */
  readonly sites: ReadonlySet<string>;
  readonly owners?: OwnerBar | undefined;
  /** If the shard's attempts must stay in one machine class: the criterion, and the allowed classes. */
  readonly alike?: { readonly by: ClassBy; readonly classes: ReadonlySet<string> } | undefined;
  /** The job's demand with the shard's own memory limit, or with its own inputs once these did not fit a machine. */
  readonly large?: Demand | undefined;
}

export function shardBlock(node: FleetNode, bars: ShardBars): DeviceReason | null {
  if (bars.devices.has(node.device)) return 'barred';
  if (bars.alike !== undefined && !bars.alike.classes.has(node.classes[bars.alike.by] ?? '')) return 'class';
  if (bars.sites.size > 0 && node.site !== null && bars.sites.has(node.site)) return 'spread';
  return bars.owners?.blocks(node) ?? largeShardBlock(node, bars.large);
}

/** The MiB that each machine could give to a single attempt of the job, also if it is busy or in use now. */
export function memoryOffers(nodes: Iterable<FleetNode>, demand: Demand, headroom = 0): number[] {
  return [...nodes].flatMap((node) => {
    const vitals = { ...node.vitals, paused: undefined, power: 'mains', owner: 'away', celsius: null } as const;
    const idle = { ...without(withoutModels(node), 'shards'), vitals, suspended: false, tooHot: false };
    if (eligibilityBlock(idle, demand, undefined, 0) !== null) return [];
    return freeMemoryMiB({ ...idle, memoryMiB: Math.floor((1 - headroom) * node.memoryMiB) });
  });
}
