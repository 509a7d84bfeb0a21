import type { JobRow } from '#store/rows.ts';

import { type BuildServices, isRevoked } from './build-result.ts';

/** Why an open job must end: its results so far were computed in an environment that a revoked device built. Null if it may go on. */
export async function revokedBuilder(store: Pick<BuildServices['store'], 'findDevice'>, { id, spec }: JobRow): Promise<string | null> {
  const builder = spec.environmentBuild?.builder;
  if (builder === undefined || !(await isRevoked(store, builder))) return null;
  return `its environment was built by ${builder}, which was revoked since: \`corpgrid retry ${id}\` builds it again`;
}
