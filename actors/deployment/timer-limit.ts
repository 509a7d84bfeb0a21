import { MAX_TIMERS } from '#contract/deployments/limits.ts';
import type { Turn } from '#contract/deployments/turns.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import { type ActiveEntity, nameOf } from './mailboxes.ts';

/** The entities that would have more than MAX_TIMERS timers after their turns. A timer counts until its turn has ended. */
export async function withTooManyTimers(
  { args, changes }: DeploymentParts,
  reported: readonly { readonly entity: ActiveEntity; readonly turns: readonly Turn[] }[],
): Promise<ReadonlySet<ActiveEntity>> {
  const setters = reported.flatMap(({ entity, turns }) => {
    const added = turns.flatMap(({ timers }) => timers.filter(({ inMs }) => inMs !== null)).length;
    return added === 0 ? [] : { entity, turns, room: MAX_TIMERS - added };
  });
  if (setters.length === 0) return new Set();
  const wanted = setters.map(({ entity: { kind, id }, room }) => ({ kind, id, moreThan: room }));
  const stored = new Map((await args.services.store.timerNames(changes.owner, wanted)).map((row) => [nameOf(row), row.timers]));
  const crowded = setters.filter(({ entity, turns }) => {
    const names = new Set(stored.get(entity.name));
    return turns.some(({ timers }, n) => {
      const row = entity.queue[n]?.row;
      if (row?.everyMs === null) names.delete(row.timer ?? '');
      for (const { name, inMs } of timers) names[inMs === null ? 'delete' : 'add'](name);
      return names.size > MAX_TIMERS;
    });
  });
  return new Set(crowded.map(({ entity }) => entity));
}
