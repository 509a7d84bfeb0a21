import { GridError } from '#runtime/errors.ts';
import type { Store } from '#store/store.ts';

export function noSuchPool(name: string, path: string): GridError {
  return new GridError('NOT_FOUND', `there is no pool ${name}`, {
    path,
    fix: `\`corpgrid pools\` lists them, and \`corpgrid pools create ${name} --tenants A,B\` creates it`,
  });
}

/**
 * Checks the pools that an admin gives to a device, token, tenant or model. One that it has already may stay, even if it was deleted.
 *
 * @throws GridError NOT_FOUND
 */
export async function requirePools(
  store: Pick<Store, 'poolRules'>,
  pools: readonly string[] = [],
  before: readonly string[] = [],
): Promise<void> {
  if (pools.length === 0) return;
  const { admitted } = await store.poolRules();
  const missing = pools.find((pool) => !admitted.has(pool) && !before.includes(pool));
  if (missing !== undefined) throw noSuchPool(missing, 'pools');
}
