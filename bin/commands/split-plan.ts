import { gib } from '#bin/terminal/gib.ts';
import { say, sayTable } from '#bin/terminal/print.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import type { SplitPreview, StagePlacement } from '#contract/inference/split-plan.ts';

/** Shows the stages of a model's split replicas, or else how it would be split. */
export function saySplit({ name, replicas, split }: ModelReport): void {
  for (const { stages = [], expectedTokensPerSecond } of replicas)
    if (stages.length > 0) sayStages(`${name} is split`, stages, expectedTokensPerSecond);
  if (split !== undefined && !replicas.some(({ stages }) => stages !== undefined)) sayPlan(name, split);
}

export function sayPlan(name: string, plan: SplitPreview): void {
  if (plan.stages !== null) sayStages(`${name} would be split`, plan.stages, plan.expectedTokensPerSecond);
  else say(`\n${name} has no plan for a split: ${plan.reason}`);
}

function sayStages(subject: string, stages: readonly (StagePlacement & { readonly state?: string })[], speed: number | undefined): void {
  const hasState = stages.some(({ state }) => state !== undefined);
  say(`\n${subject} over ${stages.length} machines${speed === undefined ? '' : `, for an estimated ${speed.toFixed(1)} tokens/s`}:`);
  sayTable(
    ['DEVICE', 'LAYERS', 'ON', 'MEMORY', ...(hasState ? ['STATE'] : [])],
    stages.map(({ name, from, to, engine, memoryBytes, state }) => [
      name,
      to === from + 1 ? String(to) : `${from + 1}-${to}`,
      engine ?? 'CPU',
      gib(memoryBytes),
      ...(hasState ? [state ?? null] : []),
    ]),
  );
}
