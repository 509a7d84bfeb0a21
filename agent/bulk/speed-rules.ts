import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { forbidsOwnerAny } from '#contract/agent/machine-limits.ts';
import { isMeteredOut, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';

/** How fast each kind of bulk work may go (decision 0092). A limit of the bandwidth applies in addition. */

export type Speed = 'full' | 'slow' | 'waiting';
/** @param isWatched the agent watches for a user. The vitals do not show that during a pause. */
export type SpeedRule = (vitals: Vitals, isWatched: boolean) => Speed;

type Terms = Pick<AttemptSpec, 'through' | 'longSuspensions'>;

/** Inputs wait while their attempt may not run. A coordinator of version 0.1.0 would not learn of a wait for an unmetered link. */
export function inputRule({ through, longSuspensions }: Terms): SpeedRule {
  return (vitals) => ((through && isWantedBack(vitals, through)) || (longSuspensions && isMeteredOut(vitals)) ? 'waiting' : 'full');
}

/** What an attempt produces never waits. An attempt that is leaving has little time for its last checkpoint. */
export function outputRule({ through = [], longSuspensions }: Terms, isLeaving = (): boolean => false): SpeedRule {
  return (vitals, isWatched) => {
    const isPermitted = through.includes('owner') && !forbidsOwnerAny(vitals.limits) && vitals.paused === undefined;
    // A coordinator of version 0.1.0 keeps giving work to a metered machine, and each slow result would time out.
    const disturbs = (longSuspensions === true && isMeteredOut(vitals)) || (vitals.owner === 'present' && !isPermitted);
    return isWatched && disturbs && !isLeaving() ? 'slow' : 'full';
  };
}

/** A finished result is safe in the journal, so it can wait for the end of a pause. */
export function resultRule(terms: Terms = { longSuspensions: true }): SpeedRule {
  const otherwise = outputRule(terms);
  return (vitals, isWatched) => (vitals.paused !== undefined && vitals.outsideHours !== true ? 'waiting' : otherwise(vitals, isWatched));
}

/** An admin may pause a server in order to update it. */
export const UPDATE_RULE: SpeedRule = (vitals, isWatched) => (isWatched ? resultRule()(vitals, isWatched) : 'full');

/** An engine that a model needs. */
export const ENGINE_RULE: SpeedRule = (vitals) => (isWantedBack(vitals, ['battery']) || isMeteredOut(vitals) ? 'waiting' : 'full');

/** For models, jobs' connections and objects that peers need. Others wait for these, so they are never delayed. */
export const FULL_SPEED: SpeedRule = () => 'full';
