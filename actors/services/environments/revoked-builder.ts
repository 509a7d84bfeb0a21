import type { JobRow } from '#store/rows.ts';

import { type BuildServices, isRevoked } from './build-result.ts';

export async function findRevokedBuilder(
  store: Pick<BuildServices['store'], 'findDevice'>,
  spec: JobRow['spec'],
): Promise<string | undefined> {
  for (const build of spec.environmentForms?.map((form) => form.build) ?? [spec.environmentBuild]) {
    if (build?.builder !== undefined && (await isRevoked(store, build.builder))) return build.builder;
  }
  return undefined;
}

/** Why an unfinished job must end: its results so far were computed in an environment that a revoked device built. Null if it may go on. */
export async function revokedBuilder(store: Pick<BuildServices['store'], 'findDevice'>, { id, spec }: JobRow): Promise<string | null> {
  const builder = await findRevokedBuilder(store, spec);
  if (builder === undefined) return null;
  return `its environment was built by ${builder}, which was revoked since: \`corpgrid retry ${id}\` builds it again`;
}
