import { GridError } from '#runtime/errors.ts';
import type { Store } from '#store/store.ts';

export function noSuchPool(name: string, path: string): GridError {
  return new GridError('NOT_FOUND', `there is no pool ${name}`, {
    path,
    fix: `\`corpgrid pools\` lists them, and \`corpgrid pools create ${name} --tenants A,B\` creates it`,
  });
}

/**
 * Checks the pools that an admin gives to a device, token, tenant or model. A pool in `before` may stay, even if it was deleted.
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

const MAX_NAMED_MEMBERS = 5;

/**
 * Devices and enrolment tokens keep the name of a deleted pool, so a new pool of that name would give them its tenants' data at once.
 *
 * @throws GridError CONFLICT if there are any
 */
export async function requireNoFormerMembers(
  store: Pick<Store, 'poolRules' | 'listDevices' | 'listEnrolmentTokens'>,
  pool: string,
  at: number,
): Promise<void> {
  const [{ admitted }, devices, tokens] = await Promise.all([store.poolRules(), store.listDevices(), store.listEnrolmentTokens(at)]);
  const members = [
    ...devices.filter(({ state, pools }) => state !== 'revoked' && pools?.includes(pool)).map(({ name }) => `the device ${name}`),
    ...tokens.filter(({ pools }) => pools?.includes(pool)).map(({ name }) => `the token ${name}`),
  ];
  if (admitted.has(pool) || members.length === 0) return;
  const more = members.length > MAX_NAMED_MEMBERS ? ` and ${members.length - MAX_NAMED_MEMBERS} more` : '';
  throw new GridError('CONFLICT', `a deleted pool ${pool} still has members: ${members.slice(0, MAX_NAMED_MEMBERS).join(', ')}${more}`, {
    path: 'restore',
    fix: `add --restore to take them back, or choose another name. \`corpgrid pools remove ${pool} DEVICE\` takes a device out`,
  });
}
