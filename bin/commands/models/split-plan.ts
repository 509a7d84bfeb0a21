import { print, printTable } from '#bin/terminal/print.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import type { SplitPreview, StagePlacement } from '#contract/inference/split-plan.ts';

/** Shows the stages of a model's split replicas, or else how it would be split. */
export function printSplit({ name, replicas, split }: ModelReport): void {
  for (const { stages = [], expectedTokensPerSecond } of replicas)
    if (stages.length > 0) printStages(`${name} is split`, stages, expectedTokensPerSecond);
  if (split !== undefined && !replicas.some(({ stages }) => stages !== undefined)) printPlan(name, split);
}

export function printPlan(name: string, plan: SplitPreview): void {
  if (plan.stages !== null) printStages(`${name} would be split`, plan.stages, plan.expectedTokensPerSecond);
  else print(`\n${name} has no plan for a split: ${plan.reason}`);
}

function printStages(subject: string, stages: readonly (StagePlacement & { readonly state?: string })[], speed: number | undefined): void {
  const hasState = stages.some(({ state }) => state !== undefined);
  print(`\n${subject} over ${stages.length} devices${speed === undefined ? '' : `, for an estimated ${speed.toFixed(1)} tokens/s`}:`);
  printTable(
    ['DEVICE', 'LAYERS', 'ON', 'MEMORY', ...(hasState ? ['STATE'] : [])],
    stages.map(({ name, from, to, engine, memoryBytes, state }) => [
      name,
      to === from + 1 ? String(to) : `${from + 1}-${to}`,
      engine ?? 'CPU',
      sizeText(memoryBytes),
      ...(hasState ? [state ?? null] : []),
    ]),
  );
}
