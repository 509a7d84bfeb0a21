import type { Progress } from '#contract/deployments/turns.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import type { ActiveEntity } from './mailboxes.ts';
import { storesEntity } from './turns.ts';

/** The entities whose turns would make the deployment grow beyond a limit, each with the reason. Reads the store only near a limit. */
export async function beyondSizeLimits(
  { args, changes }: DeploymentParts,
  reported: readonly { readonly entity: ActiveEntity; readonly progress: Progress }[],
): Promise<ReadonlyMap<ActiveEntity, string>> {
  const { name, limits } = changes.row;
  const maxEntities = limits.entities ?? Infinity;
  const maxBytes = limits.bytes ?? Infinity;
  let { entities, stateBytes } = changes.row;
  // The changes that other workers reported for this commit come first, and were accepted already.
  const stored = [
    ...changes.entities.flatMap(({ kind, id, state, creates }) => (creates ? { kind, id, size: state?.length, entity: null } : [])),
    ...reported.flatMap(({ entity, progress }) => {
      const size = progress.state === undefined ? undefined : Buffer.byteLength(progress.state, 'base64');
      return storesEntity(progress) ? { kind: entity.kind, id: entity.id, size, entity } : [];
    }),
  ];
  const refused = new Map<ActiveEntity, string>();
  const mostBytes = stored.reduce((sum, { size = 0 }) => sum + size, stateBytes);
  if (stored.length === 0 || (entities + stored.length <= maxEntities && mostBytes <= maxBytes)) return refused;
  const sizes = await args.services.store.entitySizes(changes.owner, stored);
  const full = (what: string, flag: string): string =>
    `${name} has reached its limit of ${what}: delete entities, or ask an admin to run \`corpgrid deployments limit ${name} ${flag}\``;
  for (const [n, { entity, size }] of stored.entries()) {
    const before = sizes[n] ?? null;
    const growth = size === undefined ? 0 : size - (before ?? 0);
    if (entity !== null && before === null && entities >= maxEntities) refused.set(entity, full(`${maxEntities} entities`, '--entities N'));
    else if (entity !== null && growth > 0 && stateBytes + growth > maxBytes)
      refused.set(entity, full(`${maxBytes} bytes of state`, '--storage SIZE'));
    else {
      entities = entities + Number(before === null);
      stateBytes = stateBytes + growth;
    }
  }
  return refused;
}
