import { type DeviceLimits, permits } from '#contract/inference/model-settings.ts';
import type { SplitPreview } from '#contract/inference/split-plan.ts';

import type { ServingMachine } from '../model-pool.protocol.ts';
import { bySamePools, candidatesOf, whyNoPlan } from './choose-plan.ts';
import { planSplit, type StageMachine, tokenMsOf } from './plan-split.ts';
import { splitNeedOf, type SplitSubject } from './split-model.ts';

/** How the model would be split over the connected machines if all of their memory were free. */
export function previewSplit(
  subject: SplitSubject & { readonly settings: DeviceLimits },
  connected: readonly ServingMachine[],
): SplitPreview {
  const need = splitNeedOf(subject);
  if (typeof need === 'string') return { stages: null, reason: need };
  const machines = stageMachinesOf(connected, subject.settings);
  const plan = planSplit({ ...need, machines });
  if (plan === null) return { stages: null, reason: whyNoPlan(need, machines) };
  const stages = plan.stages.map(({ device, from, to, engine, memoryBytes }) => {
    const name = machines.find((machine) => machine.device === device)?.name ?? device;
    return { device, name, from, to, engine, memoryBytes };
  });
  return { stages, sequences: plan.sequences, expectedTokensPerSecond: 1_000 / tokenMsOf(plan.stages) };
}

/** The most suitable of the machines that may run a stage, with all of their memory free, in the largest set that shares its device pools. */
export function stageMachinesOf(connected: readonly ServingMachine[], limits: DeviceLimits): (StageMachine & { readonly name: string })[] {
  const able = connected.flatMap((machine) => {
    const { device, name = '', backends, site = null, avoided = false, draining } = machine;
    if (device === undefined || backends === undefined || draining === true || !permits(limits, machine)) return [];
    return [{ ...machine, device, name, backends, site, avoided }];
  });
  const [largest = []] = bySamePools(able).sort((a, b) => b.length - a.length);
  return candidatesOf(largest, ({ avoided }) => Number(!avoided));
}
