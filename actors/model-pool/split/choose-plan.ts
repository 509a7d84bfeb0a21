import type { StageCapacity } from '#actors/device/models/stage.protocol.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { LayerRange } from '#contract/gguf/split-architectures.ts';
import { MAX_STAGES } from '#contract/inference/split-plan.ts';

import { type PlannedStage, plannedStage, planSplit, siteCountOf, type SplitPlan, type StageMachine, tokenMsOf } from './plan-split.ts';
import type { SplitNeed } from './split-model.ts';

/** Plans that reuse what the machines already have: loaded stages first, then slices on their disks. All functions are pure. */

/** A machine with the layers of the model that it has on disk (`cached`) or in memory (`loaded`). */
export interface MachineWithLayers extends StageMachine, Pick<StageCapacity, 'cached'> {
  /** A loaded stage that belongs to no running replica, and has the model's current settings. */
  readonly loaded: (LayerRange & Pick<PlannedStage, 'engine'> & { readonly sequences: number }) | null;
}

/** A new replica avoids downloads unless that makes it this much slower. */
const MAX_SLOWDOWN = 1.25;
const MAX_CANDIDATE_MACHINES = 64;

export const SAME_POOLS = 'the stages of one replica need devices that are in the same device pools';

/** The sets of machines over which one replica can be split. */
export function bySamePools<M extends { readonly pools?: readonly string[] }>(machines: readonly M[]): M[][] {
  return [...Map.groupBy(machines, ({ pools = [] }) => pools.join()).values()];
}

export function planNew(need: SplitNeed, machines: readonly MachineWithLayers[]): SplitPlan | null {
  // The head (the last stage) is chosen first, because running generations continue only if the head stays.
  const byEnd = machines.flatMap(({ loaded }) => loaded ?? []).sort((a, b) => b.to - a.to);
  const sequences = byEnd.find((loaded) => need.sequences.includes(loaded.sequences))?.sequences;
  if (sequences !== undefined) {
    const kept = withExistingStages(need, machines, { stages: [], sequences }, 'loaded');
    const resumed = planRepair(need, machines, { stages: kept, sequences });
    if (resumed !== null) return resumed;
  }
  const fresh = planSplit({ ...need, machines });
  if (fresh === null) return null;
  const kept = withExistingStages(need, machines, { stages: [], sequences: fresh.sequences }, 'cached');
  const cached = kept.length === 0 ? null : planSplit({ ...need, machines, kept, sequences: [fresh.sequences] });
  const usesAvoided = ({ stages }: SplitPlan): boolean =>
    machines.some(({ device, avoided }) => avoided && stages.some((stage) => stage.device === device));
  const isAsGood = (plan: SplitPlan): boolean =>
    plan.stages.length <= fresh.stages.length &&
    siteCountOf(plan) <= siteCountOf(fresh) &&
    (!usesAvoided(plan) || usesAvoided(fresh)) &&
    tokenMsOf(plan.stages) <= MAX_SLOWDOWN * tokenMsOf(fresh.stages);
  return cached !== null && isAsGood(cached) ? cached : fresh;
}

/** Completes a plan of which some stages are missing. A client waits for it, so a machine that has the layers goes before a faster one. */
export function planRepair(need: SplitNeed, machines: readonly MachineWithLayers[], rest: SplitPlan): SplitPlan | null {
  const loaded = withExistingStages(need, machines, rest, 'loaded');
  const cached = withExistingStages(need, machines, { ...rest, stages: loaded }, 'cached');
  const tries = [cached, loaded, rest.stages].filter((kept, at, all) => kept.length !== all[at - 1]?.length);
  for (const kept of tries) {
    const plan = planSplit({ ...need, machines, kept, sequences: [rest.sequences] });
    if (plan !== null) return plan;
  }
  return null;
}

/** Adds the stages that machines have loaded or cached, as far as they fit between the given ones. */
function withExistingStages(
  { model }: SplitNeed,
  machines: readonly MachineWithLayers[],
  { stages: given, sequences }: SplitPlan,
  location: 'loaded' | 'cached',
): PlannedStage[] {
  const offers = machines.flatMap((machine) => {
    const { loaded, cached, backends, avoided } = machine;
    if (location === 'loaded') {
      const backend = loaded?.sequences === sequences ? backends.find(({ engine }) => engine === loaded.engine) : undefined;
      return backend === undefined || loaded === null ? [] : [{ age: 0, stage: plannedStage(model, machine, backend, loaded) }];
    }
    return (avoided ? [] : cached).flatMap(({ from, to }, age) => {
      if (!model.cuts.includes(from) || !model.cuts.includes(to) || from >= to) return [];
      const backend = backends.find(({ freeBytes }) => freeBytes >= model.bytesOf(from, to, sequences));
      return backend === undefined ? [] : [{ age, stage: plannedStage(model, machine, backend, { from, to, sequences }) }];
    });
  });
  const stages = [...given];
  for (const { stage } of offers.sort((a, b) => a.age - b.age || b.stage.to - a.stage.to || a.stage.ms - b.stage.ms)) {
    const collides = ({ device, from, to }: PlannedStage): boolean => device === stage.device || (from < stage.to && stage.from < to);
    if (!stages.some(collides)) stages.push(stage);
  }
  return stages;
}

/** Why there is no plan, as the end of a sentence about the model. */
export function whyNoPlan({ model, count, sequences }: SplitNeed, machines: readonly StageMachine[]): string {
  const maxStages = Math.min(MAX_STAGES, model.cuts.length - 1);
  if (count !== null && count > maxStages) return `it has at most ${maxStages} stages`;
  const usable = machines.filter(({ backends }) => backends.length > 0);
  if (usable.length < (count ?? 2))
    return `it needs ${count ?? 'several'} machines for its stages, and ${usable.length} ${usable.length === 1 ? 'is' : 'are'} available`;
  const sizes = usable.map(({ backends }) => Math.max(...backends.map(({ freeBytes }) => freeBytes))).sort((a, b) => b - a);
  const chosen = sizes.slice(0, count ?? maxStages);
  const needed = model.bytesOf(0, model.cuts.at(-1) ?? 0, sequences.at(-1) ?? 1);
  const free = chosen.reduce((sum, bytes) => sum + bytes, 0);
  return `its layers need more than ${sizeText(needed)}, and do not fit the ${sizeText(free)} that ${chosen.length} machines have free`;
}

/** Limits the planner's input in a large fleet to the machines with the most memory. Those that are `preferred` come first. */
export function candidatesOf<M extends { readonly device: string; readonly memoryBytes: number; readonly gpuBytes: number }>(
  machines: readonly M[],
  preferred: (machine: M) => number,
): M[] {
  const sorted = machines.toSorted(
    (a, b) => preferred(b) - preferred(a) || b.gpuBytes - a.gpuBytes || b.memoryBytes - a.memoryBytes || (a.device < b.device ? -1 : 1),
  );
  // Half of the candidates are chosen by main memory, because a few large servers may hold what many small GPUs cannot.
  const rest = sorted.slice(MAX_CANDIDATE_MACHINES / 2).sort((a, b) => preferred(b) - preferred(a) || b.memoryBytes - a.memoryBytes);
  return [...sorted.slice(0, MAX_CANDIDATE_MACHINES / 2), ...rest.slice(0, MAX_CANDIDATE_MACHINES / 2)];
}
