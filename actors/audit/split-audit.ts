import { type StagePart, stagesOf } from '#contract/inference/split-plan.ts';
import type { ReputationUpdate } from '#store/changes.ts';

import type { Routes } from './answers.protocol.ts';

/** What changes in an audit when the author or an auditor is a split replica. All functions are pure. */

/**
 * Whether a head has signed the stages that it was given. It may have finished before the last routes reached it. After a coordinator's
 * restart, the earlier routes are known only from the statement, and so is whether a head or a whole replica computed it.
 */
export function namesItsStages(signed: readonly StagePart[] | undefined, routes: Routes | undefined): boolean {
  if (routes?.[0]?.length === 0) return true;
  if (signed === undefined || routes === undefined) return signed === undefined && routes === undefined;
  const textOf = (stages: readonly StagePart[]): string => stages.map(({ device, from, to }) => `${device} ${from} ${to}`).join();
  return routes.some((_, last) => textOf(stagesOf(routes.slice(0, last + 1))) === textOf(signed));
}

/** All devices that took part, beginning with the one that answered. */
export function devicesOf(device: string, ...lists: readonly (readonly StagePart[] | undefined)[]): string[] {
  return [...new Set([device, ...lists.flatMap((stages) => stages?.map((stage) => stage.device) ?? [])])];
}

export interface Attribution {
  readonly updates: readonly ReputationUpdate[];
  /** Devices of which at least one has computed wrongly, where it is unknown which. */
  readonly suspects: readonly string[];
}

/**
 * Distributes the consequences of a judgement over the stages. Any stage can falsify its output unnoticed, so a strike needs a single
 * candidate: the only device of the replica that is not trusted. Credit goes to all stages.
 *
 * @param teams the devices of each split replica that took part, by its head
 */
export function attribute(
  updates: readonly ReputationUpdate[],
  teams: ReadonlyMap<string, readonly string[]>,
  isTrusted: (device: string) => boolean,
): Attribution {
  const suspects: string[] = [];
  const spread = updates.flatMap((update) => {
    const team = teams.get(update.device);
    if (team === undefined) return [update];
    if (update.kind !== 'strike') return team.map((device) => ({ ...update, device }));
    const untrusted = team.filter((device) => !isTrusted(device));
    if (untrusted.length === 1) return untrusted.map((device) => ({ ...update, device }));
    suspects.push(...(untrusted.length === 0 ? team : untrusted));
    return [];
  });
  return { updates: spread, suspects };
}
