import { forbidsOwnerAny } from './machine-limits.ts';
import { isMeteredOut, isWantedBack, type Vitals } from './vitals.ts';

/** Why a machine loads no model now. With `models`, the loaded models are unloaded too. */
export const MODEL_BARS = {
  models: 'the machine is in use or on battery, and its limits forbid models then (--models-in-use forbid)',
  ownerAny: 'the machine is in use or on battery, and its limits forbid loading a model then (--owner-any forbid)',
  metered: 'the machine is on a metered network (--metered allow permits that)',
} as const;
export type ModelBar = keyof typeof MODEL_BARS;

/** The reason that applies to this machine, if any. Undefined during a pause, which has its own rules and hides the user's presence. */
export function modelBarOf(vitals: Vitals): ModelBar | undefined {
  const { paused, owner, limits } = vitals;
  if (paused !== undefined) return undefined;
  if (isWantedBack(vitals) && limits?.some(({ modelsInUse }) => modelsInUse === 'forbid') === true) return 'models';
  if (isWantedBack(vitals) && owner !== 'unwatched' && forbidsOwnerAny(limits)) return 'ownerAny';
  return isMeteredOut(vitals) ? 'metered' : undefined;
}
