import type { StageStatus } from '#actors/device/models/stage.protocol.ts';
import type { StageReport } from '#contract/inference/split-plan.ts';

import type { StageHost } from '../model-pool.protocol.ts';
import type { PlannedStage } from './plan-split.ts';

/**
 * A pipeline is one replica of a split model. It has a target, the stages that it wants, and a route, the stages that frames pass through.
 *
 *   planned ──all reservations granted──▶ loading ──all stages ready──▶ live
 *      ▲  └──one refused: all are released──┐                            │ a machine is in use or drained: its replacement loads
 *      └────────────────────────────────────┘                            │ beside it, and then the route changes
 *   live ──a stage is lost──▶ held ──a replacement is ready──▶ live      ▼
 *   held ──no replacement in time──▶ ended (the other stages keep their weights)
 *
 * Frames are the messages between stages. The head (the last stage) is replaced like any other; its completions then resume on the new head
 * from their token logs.
 */
export interface PipelineStage {
  readonly plan: PlannedStage;
  readonly host: StageHost;
  readonly unwatch: () => void;
  /** Null until its memory is reserved. */
  status: StageStatus | null;
  /** The stage no longer belongs to the pipeline. */
  isGone: boolean;
  /** Since when its agent is disconnected. Monotonic, ms. */
  awaySince: number | null;
  /** When the next stage last rejected one of its frames. */
  badFrameAt: number | null;
}

/** After this time without a connection, a replacement is looked for. An agent's first reconnection starts within 30 ms. */
const AWAY_MS = 500;
/** A route survives a shorter outage, because the link resumes without loss, and a new route has to read all contexts again. */
export const ROUTE_OUTAGE_MS = 3_000;

export function isLost({ isGone, awaySince }: PipelineStage, now: number): boolean {
  return isGone || (awaySince !== null && now - awaySince >= AWAY_MS);
}

/** Whether all stages are ready, and none has been disconnected for `outageMs` or longer. */
export function isUsable(chain: readonly PipelineStage[], now: number, outageMs = 0): boolean {
  const works = ({ isGone, status, awaySince }: PipelineStage): boolean =>
    !isGone && status?.state === 'ready' && (awaySince === null || now - awaySince < outageMs);
  return chain.length > 0 && chain.every(works);
}

export interface Replacement {
  readonly members: readonly PipelineStage[];
  /** Whether machines that their users need may take over. */
  readonly mayUseAvoided: boolean;
}

/** The sets of stages to replace, the most thorough first. Empty if all stages can stay. */
export function replacementsOf(chain: readonly PipelineStage[], now: number, isSuspect: (device: string) => boolean): Replacement[] {
  const lost = chain.filter((member) => isLost(member, now));
  const others = chain.filter((member) => !lost.includes(member));
  const draining = others.filter(({ status }) => status?.draining === true);
  const avoided = others.filter(({ status, plan }) => status?.draining !== true && (status?.avoided === true || isSuspect(plan.device)));
  return [
    { members: avoided.length === 0 ? [] : [...lost, ...draining, ...avoided], mayUseAvoided: false },
    { members: [...lost, ...draining], mayUseAvoided: true },
    { members: draining.length === 0 ? [] : lost, mayUseAvoided: true },
    ...(lost.length > 0 ? [] : [...draining, ...avoided]).map((one) => ({ members: [one], mayUseAvoided: draining.includes(one) })),
  ].filter(({ members }) => members.length > 0);
}

export function stageReport(member: PipelineStage, now: number): StageReport {
  const { plan, host, status } = member;
  const { device, from, to } = plan;
  return {
    device,
    name: host.name,
    from,
    to,
    engine: status === null ? plan.engine : status.engine,
    memoryBytes: status?.state === 'ready' ? status.memoryBytes : plan.memoryBytes,
    state: isLost(member, now) ? 'lost' : (status?.state ?? 'loading'),
  };
}

/** The downloaded share of all stages, by their memory. Undefined if none is downloading. */
export function downloadedShare(chain: readonly PipelineStage[]): number | undefined {
  if (!chain.some(({ status }) => status?.state === 'downloading')) return undefined;
  const sum = (shareOf: (member: PipelineStage) => number): number =>
    chain.reduce((all, one) => all + one.plan.memoryBytes * shareOf(one), 0);
  return sum(({ status }) => (status?.state === 'downloading' ? (status.progress ?? 0) : 1)) / sum(() => 1);
}
