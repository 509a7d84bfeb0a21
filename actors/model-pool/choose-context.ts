import { minBytesOf, type ModelFiles, needOf } from '#actors/services/models/model-need.ts';
import {
  CONTEXTS,
  defaultUseOf,
  GPU_SHARE,
  LARGE_CONTEXT,
  MAIN_MEMORY_SHARE,
  MIN_CONTEXT,
  MIN_GPU_CONTEXT,
} from '#contract/gguf/default-context.ts';
import type { ModelFit } from '#contract/inference/model-fit.ts';
import { type ModelSettings, permits } from '#contract/inference/model-settings.ts';

import { fitKindOf } from './fit-kind.ts';
import type { ServingMachine } from './model-pool.protocol.ts';
import { planSplit, siteCountOf, type SplitPlan, type StageMachine } from './split/plan-split.ts';
import { stageMachinesOf } from './split/preview-split.ts';
import { splitNeedOf } from './split/split-model.ts';

/** The context length for a stored model that has none set. The choice never forces a split of a model that fits on one machine. */
export function chooseContext(files: ModelFiles, settings: ModelSettings, connected: readonly ServingMachine[]): number {
  const machines = connected.filter((machine) => permits(settings, machine));
  const { contextSize } = useOf(files, settings, machines, files.header.callsTools);
  const minBytes = minBytesOf(needOf({ size: files.header.weightBytes, contextSize }, files, undefined, settings));
  if (settings.split === undefined && machines.some((machine) => fitKindOf(machine, minBytes) !== 'none')) return contextSize;
  return splitContext(files, settings, stageMachinesOf(machines, settings).map(withinShares)) ?? contextSize;
}

/** What the context costs in parallel sequences, if it is the one that is chosen for a model that calls tools. */
export function contextCostOf(
  files: ModelFiles,
  contextSize: number,
  settings: ModelSettings,
  connected: readonly ServingMachine[],
): ModelFit['contextCost'] {
  const machines = connected.filter((machine) => permits(settings, machine));
  const chosen = useOf(files, settings, machines, files.header.callsTools);
  const shorter = useOf(files, settings, machines, false);
  return chosen.contextSize === contextSize && shorter.sequences > chosen.sequences ? { sequences: chosen.sequences, shorter } : undefined;
}

function useOf(
  { header }: ModelFiles,
  { sequences, kvCache }: ModelSettings,
  machines: readonly ServingMachine[],
  prefersContext?: boolean,
) {
  return defaultUseOf(header, machines, { sequences: sequences ?? undefined, kvCache, prefersContext });
}

/**
 * The context length for a model that is split, by the rule of `defaultUseOf`. A longer context may take more machines, but no more sites.
 * LARGE_CONTEXT is chosen only if it needs no further machine and keeps all parallel sequences. Undefined if the model cannot be split.
 */
function splitContext({ header, adapter }: ModelFiles, settings: ModelSettings, machines: readonly StageMachine[]): number | undefined {
  const limited = (context: number): number => Math.min(context, header.contextLength ?? MIN_CONTEXT);
  const planFor = (context: number): (SplitPlan & { readonly hasAllSequences: boolean }) | null => {
    const need = splitNeedOf({ header, hasAdapter: adapter != null, contextSize: limited(context), settings });
    if (typeof need === 'string') return null;
    const plan = planSplit({ ...need, machines });
    return plan && { ...plan, hasAllSequences: plan.sequences === need.sequences[0] };
  };
  const smallest = planFor(MIN_CONTEXT);
  if (smallest === null) return undefined;
  const fitting = CONTEXTS.flatMap((context) => {
    const plan = planFor(context);
    if (plan === null || siteCountOf(plan) > siteCountOf(smallest)) return [];
    if (context === LARGE_CONTEXT && (!plan.hasAllSequences || plan.stages.length > smallest.stages.length)) return [];
    return [{ context, isOnGpus: plan.stages.every(({ engine }) => engine !== null) }];
  });
  const chosen = fitting.find(({ context, isOnGpus }) => isOnGpus && context >= MIN_GPU_CONTEXT) ?? fitting[0];
  return limited(chosen?.context ?? MIN_CONTEXT);
}

/**
 * Reduces a machine's memory to the share that a default context may use; the last back end uses main memory. `avoided` is cleared, because
 * the context is stored and must not depend on whether the machine's user is present now.
 */
function withinShares(machine: StageMachine): StageMachine {
  const backends = machine.backends.map((backend, at, all) => ({
    ...backend,
    freeBytes: backend.freeBytes * (at === all.length - 1 ? MAIN_MEMORY_SHARE : GPU_SHARE),
  }));
  return { ...machine, backends, avoided: false };
}
