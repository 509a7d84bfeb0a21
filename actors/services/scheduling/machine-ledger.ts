import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { MIB } from '#contract/primitives.ts';

import type { MemoryClaimant } from './memory-rule.ts';

/** Model servers and the attempts that call models mostly wait for each other, so the two sides may reserve the same cores. */
export type CallSide = 'server' | 'caller';

/** What one attempt or one model holds of a machine. */
export interface ResourceClaim {
  readonly cores: number;
  readonly side?: CallSide | undefined;
  readonly memoryMiB: number;
  readonly diskMiB: number;
  readonly inputMiB?: number | undefined;
  readonly gpus: readonly { readonly index: number; readonly memoryMiB: number }[];
  /** Absent for an attempt. `words` name the model in messages. */
  readonly model?: { readonly name: string; readonly words: string; readonly givesWayTo: readonly MemoryClaimant[] };
  /** For the attempt of a model server: its model. The attempt ends when that is unloaded. */
  readonly serves?: string;
}

/** The use of the main memory or of one GPU's memory. A fraction of a MiB is a whole number of bytes, so the sums are exact. */
export interface MemoryUse {
  shardsMiB: number;
  modelsMiB: number;
  /** The estimated use by programs outside the grid (foreign-use.ts). */
  foreignMiB: number;
}

/** A model request that waits for the memory of shards. */
export interface AwaitedLoad {
  /** Monotonic, ms. */
  readonly since: number;
  /** Whether the model would get its memory if these amounts were free as well. */
  fitsWithout(amounts: readonly ResourceClaim[]): boolean;
}

/**
 * The claims on one machine, and their sums. A session's DeviceActor and the PlacementActor of its process share this object (decision
 * 0091). Placement writes the claims of shards, and the DeviceActor everything else.
 */
export interface MachineLedger {
  readonly shards: Set<ResourceClaim>;
  models: readonly ResourceClaim[];
  cores: number;
  /** The parts of `cores` that each side has reserved. */
  coresOf: Readonly<Record<CallSide, number>>;
  diskMiB: number;
  inputMiB: number;
  readonly main: MemoryUse;
  /**
   * The main memory of the models' saved conversations. It is part of the grid's share, but delays no claim: the agent keeps it within half of
   * what the claims leave, and so frees it when a shard or a load arrives.
   */
  savedMiB: number;
  readonly gpus: readonly MemoryUse[];
  /** A model load that waits for memory. While it is set, no further shard starts. */
  awaited: AwaitedLoad | undefined;
}

const NO_CORES = { server: 0, caller: 0 };

export function newLedger({ gpus }: Pick<Capabilities, 'gpus'>, { gpuUsedBytes }: Pick<Vitals, 'gpuUsedBytes'>): MachineLedger {
  const unclaimed = (bytes: number): MemoryUse => ({ shardsMiB: 0, modelsMiB: 0, foreignMiB: bytes / MIB });
  const ofGpus = gpus.map((_, index) => unclaimed(gpuUsedBytes[index] ?? 0));
  return {
    shards: new Set(),
    models: [],
    cores: 0,
    coresOf: NO_CORES,
    diskMiB: 0,
    inputMiB: 0,
    main: unclaimed(0),
    savedMiB: 0,
    gpus: ofGpus,
    awaited: undefined,
  };
}

export function addClaim(ledger: MachineLedger, claim: ResourceClaim): ResourceClaim {
  if (claim.model === undefined) ledger.shards.add(claim);
  else ledger.models = [...ledger.models, claim];
  count(ledger, claim, 1);
  return claim;
}

export function removeClaim(ledger: MachineLedger, claim: ResourceClaim): void {
  if (claim.model === undefined) ledger.shards.delete(claim);
  else ledger.models = ledger.models.filter((other) => other !== claim);
  count(ledger, claim, -1);
}

/** The claims of the attempts that serve these models. */
export function serversOf({ shards }: MachineLedger, models: readonly ResourceClaim[]): ResourceClaim[] {
  return [...shards].filter(({ serves }) => serves !== undefined && models.some(({ model }) => model?.name === serves));
}

export function modelsGivingWay({ models }: MachineLedger, to: MemoryClaimant): ResourceClaim[] {
  return models.filter(({ model }) => model?.givesWayTo.includes(to));
}

/** A copy in which these amounts are free. An amount may be a part of a shard's claim, so the copy has only the sums of the shards. */
export function ledgerWithout(ledger: MachineLedger, amounts: readonly ResourceClaim[] | 'shards'): MachineLedger {
  const copyOf = (use: MemoryUse): MemoryUse => ({ ...use, shardsMiB: amounts === 'shards' ? 0 : use.shardsMiB });
  const copy = { ...ledger, shards: new Set<ResourceClaim>(), main: copyOf(ledger.main), gpus: ledger.gpus.map(copyOf) };
  if (amounts === 'shards') return Object.assign(copy, { cores: 0, coresOf: NO_CORES, diskMiB: 0, inputMiB: 0 });
  for (const amount of amounts) removeClaim(copy, amount);
  return copy;
}

/** The cores that are taken for an attempt of this side, or of neither. */
export function takenCores({ cores, coresOf: { server, caller } }: MachineLedger, side?: CallSide): number {
  if (side === undefined) return cores - Math.min(server, caller);
  return cores - (side === 'server' ? caller : server);
}

/** What a further shard or model may take of one memory; negative if it is overcommitted. Other programs do not count against the limit. */
export function freeMiB({ shardsMiB, modelsMiB, foreignMiB }: MemoryUse, totalMiB: number, limitMiB = Infinity): number {
  return Math.min(totalMiB - foreignMiB, limitMiB) - shardsMiB - modelsMiB;
}

/** @param gpu null for the main memory */
export function useOf({ main, gpus }: MachineLedger, gpu: number | null): MemoryUse {
  const use = gpu === null ? main : gpus[gpu];
  if (use === undefined) throw new RangeError(`the machine has no GPU ${gpu}`);
  return use;
}

function count(ledger: MachineLedger, claim: ResourceClaim, sign: 1 | -1): void {
  const sum = claim.model === undefined ? 'shardsMiB' : 'modelsMiB';
  ledger.cores += sign * claim.cores;
  // Sums of fractional cores would drift.
  if (claim.side !== undefined)
    ledger.coresOf = { ...ledger.coresOf, [claim.side]: Math.round(1e6 * (ledger.coresOf[claim.side] + sign * claim.cores)) / 1e6 };
  ledger.diskMiB += sign * claim.diskMiB;
  ledger.inputMiB += sign * (claim.inputMiB ?? 0);
  ledger.main[sum] += sign * claim.memoryMiB;
  for (const { index, memoryMiB } of claim.gpus) useOf(ledger, index)[sum] += sign * memoryMiB;
}
