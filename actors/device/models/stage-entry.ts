import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { CachedSlice, StageSpec } from '#contract/agent/stage-link.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import type { Reply } from '#runtime/actor/actor.ts';

import type { RouteStage, StageStatus } from './stage.protocol.ts';
import type { StageRoute } from './stage-route.ts';

/**
 * A stage of a split model on a device.
 *
 *   wanted ──the ledger grants memory──▶ reserved ──loadStage──▶ downloading ──▶ loading ──▶ ready ⇄ ready, without an owner (orphan)
 *   any ──released, failed, evicted──▶ gone
 *
 * A pipeline (one split replica) owns a stage from its reservation on. An orphan keeps its weights for the next pipeline, for example after
 * the loss of a head (the last stage) or a coordinator, and is unloaded like an idle model.
 */
export interface Stage {
  readonly id: number;
  readonly spec: StageSpec;
  state: 'wanted' | 'reserved' | StageStatus['state'];
  owner: Owner | null;
  gpus: readonly number[];
  memoryBytes: number;
  progress?: number | undefined;
  slice?: CachedSlice;
  route: StageRoute | null;
  lastRoute: number;
  /** When the claim was last renewed, or the stage became an orphan. */
  since: number;
  /** When the stage's last frame passed; null while it is idle. */
  busyAt: number | null;
}

interface Owner {
  readonly pool: ModelPoolRef;
  readonly pipeline: string;
  readonly unwatch: () => void;
  /** The reservation that waits for the ledger. */
  reply?: Reply<StageStatus> | undefined;
  /** The agent has reported the stage as ready to this owner. An orphan may have ended unnoticed. */
  isConfirmed?: boolean;
  /** The stages of the last route that the head was given. */
  stages?: readonly RouteStage[];
}

export function newStage(id: number, spec: StageSpec, now: number): Stage {
  return {
    id,
    spec,
    state: 'wanted',
    owner: null,
    gpus: [],
    memoryBytes: 0,
    route: null,
    lastRoute: 0,
    since: now,
    busyAt: null,
  };
}

/** A stage as the API lists it among the device's models. */
export function summaryOf({ spec: { model, from, to }, state, memoryBytes, gpus }: Stage): DeviceSummary['models'][number] {
  return {
    name: model,
    state: state === 'wanted' || state === 'reserved' ? 'loading' : state,
    memoryBytes,
    gpus: [...gpus],
    layers: { from, to },
  };
}
