import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { forbidsOwnerAny } from '#contract/agent/machine-limits.ts';
import { isMeteredOut, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';

/** How fast the agent may transfer, hash and unpack each kind of data (decision 0079). A limit of the bandwidth applies in addition. */

export type Speed = 'full' | 'slow' | 'waiting';
/** @param isWatched whether the agent monitors the presence of the machine's user. The vitals do not show that during a pause. */
export type SpeedRule = (vitals: Vitals, isWatched: boolean) => Speed;

/** `through`: the conditions, such as a present user, that do not suspend the attempt. */
type Terms = Pick<AttemptSpec, 'through'>;

/** Inputs wait while their attempt may not run, and for an unmetered link. */
export function inputRule({ through }: Terms): SpeedRule {
  return (vitals) => (isWantedBack(vitals, through) || isMeteredOut(vitals) ? 'waiting' : 'full');
}

/** What an attempt produces never waits. An attempt that is about to be released has little time for its last checkpoint. */
export function outputRule({ through }: Terms, isLeaving = (): boolean => false): SpeedRule {
  return (vitals, isWatched) => {
    const isPermitted = through.includes('owner') && !forbidsOwnerAny(vitals.limits) && vitals.paused === undefined;
    const disturbs = isMeteredOut(vitals) || (vitals.owner === 'present' && !isPermitted);
    return isWatched && disturbs && !isLeaving() ? 'slow' : 'full';
  };
}

/** The speed rule for uploads of results. A finished result is safe in the journal, so it can wait for the end of a pause. */
export function resultRule(terms: Terms = { through: [] }): SpeedRule {
  const otherwise = outputRule(terms);
  return (vitals, isWatched) => (vitals.paused !== undefined && vitals.outsideHours !== true ? 'waiting' : otherwise(vitals, isWatched));
}

/** The download of an update ignores the pause of a server, because an admin may pause it in order to update it. */
export const UPDATE_RULE: SpeedRule = (vitals, isWatched) => (isWatched ? resultRule()(vitals, isWatched) : 'full');

/** The download of an engine waits while the machine's user needs the machine, or its network is metered. */
export const ENGINE_RULE: SpeedRule = (vitals) => (isWantedBack(vitals, ['battery']) || isMeteredOut(vitals) ? 'waiting' : 'full');

/** For models, jobs' connections and objects that peers need. Others wait for these, so they are never delayed. */
export const FULL_SPEED: SpeedRule = () => 'full';
