import type { MemoryClaimant, MemoryObstacle, Holders } from '#actors/services/scheduling/memory-rule.ts';
import type { StageSpec } from '#contract/agent/stage-link.ts';
import type { LayerRange } from '#contract/gguf/split-architectures.ts';
import type { StagePart } from '#contract/inference/split-plan.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

/** The values that a model's pool and a DeviceActor exchange about a stage of a split model. */

/** Names a stage on a device. A message for a pipeline that does not own the stage has no effect. */
export interface StageClaim {
  readonly model: string;
  /** The id of the split replica. */
  readonly pipeline: string;
}

/** One way in which a machine can run a stage: on its GPUs or on its CPU. */
export interface StageBackend {
  /** Null for the CPU. */
  readonly engine: ModelEngine | null;
  readonly freeBytes: number;
  /** The rate at which the back end reads weights while it generates. */
  readonly bytesPerSecond: number;
}

/** What a device can give to a model now. Its free memory includes what idle models would release. */
export interface StageCapacity {
  readonly backends: readonly StageBackend[];
  /** `backends` as they would be after the residencies of the loaded models (`turn`), and if the grid ran nothing else there (`other`). */
  readonly later: Readonly<Record<MemoryObstacle, readonly StageBackend[]>>;
  /** `backends` as they would be after those residencies, and without shards. */
  readonly withoutShards: readonly StageBackend[];
  readonly holders: Holders;
  /** The largest whole replica that the device could load. */
  readonly wholeBytes: number;
  /** The device's stage of this model belongs to a pipeline. */
  readonly isTaken: boolean;
  /** A loaded stage of this model that belongs to no pipeline. */
  readonly orphan: { readonly spec: StageSpec; readonly engine: ModelEngine | null } | null;
  /** The model's slices on its disk, the most recently used first. */
  readonly cached: readonly LayerRange[];
}

export interface StageCondition {
  /** The machine is in use, on battery or too hot, so other machines are preferred. */
  readonly avoided: boolean;
  readonly draining: boolean;
  readonly isDisconnected: boolean;
}

export interface StageStatus extends StageCondition {
  readonly state: 'downloading' | 'loading' | 'ready';
  readonly progress: number | undefined;
  readonly engine: ModelEngine | null;
  readonly memoryBytes: number;
  /** The number of the stage's latest route: the chain of stages through which frames pass. */
  readonly route: number;
  /** The stage has been sent frames of the current route that it has not answered. */
  readonly owesFrames: boolean;
}

export type StageEvent =
  | { readonly type: 'status'; readonly status: StageStatus }
  /** The stage is no longer loaded. */
  | { readonly type: 'failed'; readonly reason: string }
  | { readonly type: 'routeFailed'; readonly route: number; readonly code: 'BAD_FRAME' | 'ROUTE_SILENT'; readonly reason: string }
  /** Another model needs the memory. The pool unloads the stage or replies with `keepStage`. */
  | { readonly type: 'evict'; readonly to?: MemoryClaimant | undefined };

export interface RouteStage extends StagePart {
  readonly engine: ModelEngine | null;
}

/** A pool renews its claims by asking for their status. A claim expires after this time, because a release may be lost. */
export const CLAIM_MS = 60_000;

const STAGE_KEY = 'stage\0';

/** A stage's key in the memory ledger, where a whole replica has the model's name. */
export function stageKeyOf(model: string): string {
  return STAGE_KEY + model;
}

/** Undefined for the key of a whole replica. */
export function modelOfStageKey(key: string): string | undefined {
  return key.startsWith(STAGE_KEY) ? key.slice(STAGE_KEY.length) : undefined;
}
