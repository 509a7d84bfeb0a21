import type { StageBackend } from '#actors/device/models/stage.protocol.ts';
import type { LayerRange } from '#contract/gguf/split-architectures.ts';
import { MAX_STAGES } from '#contract/inference/split-plan.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

import { chainOf, type LayerSpan } from './stage-chain.ts';

/**
 * Decides which machine runs which layers of a model. It is pure. Its preferences, the strongest first:
 *
 *   1. machines that their users do not need      4. the fewest machines
 *   2. machines of one site                       5. the most parallel sequences
 *   3. GPUs only                                  6. the shortest time per token
 */

export interface SplitModel {
  /** The permitted boundaries in ascending order, including 0 and the number of layers. */
  readonly cuts: readonly number[];
  /** No stage may have one of these numbers of layers. */
  readonly excludedLengths: readonly number[];
  /** The memory of a stage with the layers from `from` up to `to`. */
  readonly bytesOf: (from: number, to: number, sequences: number) => number;
  /** The bytes of weights that these layers read for one token. */
  readonly readBytesOf: (from: number, to: number) => number;
}

export interface StageMachine {
  readonly device: string;
  readonly site: string | null;
  readonly backends: readonly StageBackend[];
  /** The machine is used only if there is no plan without it. */
  readonly avoided: boolean;
}

export interface PlannedStage extends LayerRange {
  readonly device: string;
  readonly site: string | null;
  readonly engine: ModelEngine | null;
  readonly memoryBytes: number;
  /** The estimated time for one token. */
  readonly ms: number;
}

export interface SplitPlan {
  /** In the order of their layers; the last one is the head. */
  readonly stages: readonly PlannedStage[];
  readonly sequences: number;
  /** Requests are queued, so its stages wait for the residencies of other models to end. */
  readonly waits?: boolean;
}

export interface PlanRequest {
  readonly model: SplitModel;
  readonly machines: readonly StageMachine[];
  /** The exact number of stages, or null for the fewest. */
  readonly count: number | null;
  /** The acceptable numbers of parallel sequences, the most first. */
  readonly sequences: readonly number[];
  /** Stages that the plan must contain. They do not overlap, and their machines get no other layers. */
  readonly kept?: readonly PlannedStage[];
}

/** The assumed time of one hop through the coordinator. */
const HOP_MS = 1;
const HOP_BETWEEN_SITES_MS = 20;

/** Null if the machines cannot hold the model. */
export function planSplit(request: PlanRequest): SplitPlan | null {
  const { kept = [], sequences } = request;
  const free = request.machines.filter(({ device }) => !kept.some((stage) => stage.device === device));
  for (const groups of tiersOf(free, kept)) {
    const plans = groups.flatMap((machines) => sequences.flatMap((count) => fillGaps({ ...request, machines }, count) ?? []));
    const [best] = plans.sort(
      (a, b) => a.stages.length - b.stages.length || b.sequences - a.sequences || tokenMsOf(a.stages) - tokenMsOf(b.stages),
    );
    if (best !== undefined) return best;
  }
  return null;
}

/** The estimated time per token of one stream. */
export function tokenMsOf(stages: readonly Pick<PlannedStage, 'ms' | 'site'>[]): number {
  return stages.reduce((sum, { ms, site }, at) => sum + ms + (stages.at(at - 1)?.site === site ? HOP_MS : HOP_BETWEEN_SITES_MS), 0);
}

export function siteCountOf({ stages }: SplitPlan): number {
  return new Set(stages.map(({ site }) => site)).size;
}

export function plannedStage(
  model: SplitModel,
  { device, site }: Pick<StageMachine, 'device' | 'site'>,
  { engine, bytesPerSecond }: StageBackend,
  { from, to, sequences }: LayerRange & { readonly sequences: number },
): PlannedStage {
  const ms = (1_000 * model.readBytesOf(from, to)) / bytesPerSecond;
  return { device, site, from, to, engine, memoryBytes: model.bytesOf(from, to, sequences), ms };
}

/** The ranges that no stage covers. */
function gapsOf(stages: readonly LayerRange[], layers: number): LayerRange[] {
  const sorted = stages.toSorted((a, b) => a.from - b.from);
  const gaps = [...sorted, { from: layers }].map(({ from }, at) => ({ from: sorted[at - 1]?.to ?? 0, to: from }));
  return gaps.filter(({ from, to }) => from < to);
}

/** Groups of machines in the order of the first three preferences. A plan uses one group; the groups of a tier are equally good. */
function* tiersOf(all: readonly StageMachine[], kept: readonly PlannedStage[]): Generator<(readonly StageMachine[])[]> {
  const preferred = all.filter(({ avoided }) => !avoided);
  for (const machines of preferred.length < all.length ? [preferred, all] : [all]) {
    const sites = [...Map.groupBy(machines, ({ site }) => site)].filter(([site]) => kept.every((stage) => stage.site === site));
    for (const groups of [sites.map(([, group]) => group), [machines]]) {
      yield groups.map((group) => group.map((one) => ({ ...one, backends: one.backends.filter(({ engine }) => engine !== null) })));
      yield groups;
    }
  }
}

/** Fills the gaps between the kept stages, the head's gap first. */
function fillGaps({ model, machines, count, kept = [] }: PlanRequest, sequences: number): SplitPlan | null {
  const layers = model.cuts.at(-1) ?? 0;
  const stages = [...kept];
  const gaps = gapsOf(kept, layers);
  for (let gap = gaps.pop(); gap !== undefined; gap = gaps.pop()) {
    const { from, to } = gap;
    const span: LayerSpan = {
      cuts: model.cuts.filter((cut) => cut >= from && cut <= to),
      excludedLengths: model.excludedLengths,
      bytesOf: (start, end) => model.bytesOf(start, end, sequences),
      readBytesOf: model.readBytesOf,
    };
    const unused = machines.filter(({ device }) => !stages.some((stage) => stage.device === device));
    const available = unused.flatMap(({ device, backends }) => backends.map((backend) => ({ ...backend, device })));
    const maxSize = (count ?? MAX_STAGES) - stages.length - gaps.length;
    const minSize = gaps.length > 0 ? 1 : Math.max(1, (count ?? 2) - stages.length);
    let chain = null;
    for (let size = minSize; size <= maxSize && chain === null; size++) chain = chainOf(span, available, size);
    if (chain === null) return null;
    for (const { backend, ...range } of chain) {
      const site = unused.find(({ device }) => device === backend.device)?.site ?? null;
      stages.push(plannedStage(model, { device: backend.device, site }, backend, { ...range, sequences }));
    }
  }
  return stages.length === (count ?? stages.length) ? { stages: stages.sort((a, b) => a.from - b.from), sequences } : null;
}
