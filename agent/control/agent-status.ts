import type { CacheName } from '#agent/bundle/caches.ts';
import type { LoadedModel } from '#agent/models/model-usage.ts';
import type { RunningShard, LinkActivity } from '#agent/link/link.protocol.ts';
import type { LimitSet } from '#contract/agent/machine-limits.ts';
import { isDiskFull, isMeteredOut } from '#contract/agent/vitals.ts';
import { cannotWriteText } from '#contract/api/device-status.ts';

import type { Contribution } from '#agent/state/contribution.ts';

export type AgentState = 'available' | 'working' | 'in-use' | 'outside-hours' | 'paused' | 'drained' | 'offline';

/** What `corpgrid agent status` shows. */
export interface AgentStatus {
  readonly state: AgentState;
  /** Why the agent is in that state, as text for users. */
  readonly reason: string;
  /** When a pause ends or the hours begin, in ms since 1970; null if unknown or if the state has no end. */
  readonly until: number | null;
  /** Whether the agent is connected to the grid. `state` does not show that during a pause. */
  readonly connected: boolean;
  /** The shards that have started, and the models that compute. */
  readonly running: readonly (({ readonly kind: 'shard' } & RunningShard) | ({ readonly kind: 'model' } & LoadedModel))[];
  /** The models that are loaded or loading, busy or not. */
  readonly models: readonly LoadedModel[];
  /** The agent's own downloads, uploads and work on files. Absent if it is stopped. */
  readonly transfers?: LinkActivity['transfers'];
  readonly disk: {
    /** The caches and the files of running shards. */
    readonly usedBytes: number;
    readonly caches: Readonly<Record<CacheName, number>>;
    readonly workBytes: number;
    readonly limitBytes: number | null;
    readonly freeBytes: number | null;
  };
  readonly limits: readonly LimitSet[];
  /**
   * The agent runs with `--while-in-use` or `--dedicated`, so `ownerAny` of its limits has no effect. Absent if it is stopped or has data
   * format 1 or 2.
   */
  readonly whileInUse?: boolean;
  readonly keepsAwake: boolean;
  readonly contributed: Contribution;
}

/** Whether the machine computes for the grid now. A suspended shard and an idle model do not. */
export function isWorking({ shards }: Pick<LinkActivity, 'shards'>, models: readonly LoadedModel[]): boolean {
  return shards.some(({ suspended }) => !suspended) || models.some(({ busy }) => busy);
}

/** The first state that applies. */
export function stateOf(
  activity: LinkActivity,
  models: readonly LoadedModel[],
  isUnattended = false,
): Pick<AgentStatus, 'state' | 'reason' | 'until'> {
  const { vitals, isConnected, isDraining, isTooHot } = activity;
  const status = (state: AgentState, reason: string, until: number | null = null): ReturnType<typeof stateOf> => ({ state, reason, until });
  const { paused, outsideHours, owner } = vitals;
  const power = vitals.worksOnBattery === true ? undefined : vitals.power;
  if (paused !== undefined && outsideHours !== true) return status('paused', 'its user has paused it', paused.until);
  if (!isConnected) return status('offline', 'the agent has no connection to the grid, and keeps trying');
  if (isWorking(activity, models)) {
    if (isDraining) return status('working', 'it finishes its work, because the grid is draining it');
    return status('working', owner === 'present' ? 'this work may run while the machine is in use' : 'the grid has work for it');
  }
  if (isDraining) return status('drained', 'the grid gives it no work, because an admin has drained it or it is being updated');
  if (paused?.until === null) return status('outside-hours', 'the hours of its user and of its pool never overlap');
  if (paused !== undefined) return status('outside-hours', 'it works only within its hours', paused.until);
  if (owner === 'present' && isUnattended) return status('in-use', 'its user’s programs use half a core or more, and have priority');
  if (owner === 'present') return status('in-use', 'its user is present, and has priority');
  if (owner === 'unknown') return status('in-use', 'the agent cannot tell whether its user is present; `corpgrid doctor` says why');
  if (power === 'battery') return status('paused', 'it runs on battery power');
  if (isMeteredOut(vitals)) return status('paused', 'its network is metered; `corpgrid agent set --metered allow` permits work on it');
  if (isTooHot) return status('paused', 'it is too hot, and cools down');
  if (vitals.cannotWrite !== undefined) return status('paused', cannotWriteText(vitals.cannotWrite));
  if (isDiskFull(vitals)) return status('paused', 'its disk is full');
  if (power === 'unknown') return status('available', 'its power source is unknown, so it gets only jobs that may run on battery');
  return status('available', 'it waits for work');
}
