import { keyState } from '#contract/api/key-state.ts';
import type { KeyLimits } from '#contract/api/usage.ts';
import type { Store } from '#store/store.ts';

/**
 * The limits of a new key from `login --sso`: the lowest among the user's latest such key and those that are still valid, since a user may
 * have one on each machine. Undefined at the first sign-in.
 */
export async function limitsOfRenewal(
  store: Pick<Store, 'listApiKeys' | 'keyLimits'>,
  user: { readonly name: string; readonly tenant: string },
  now: number,
): Promise<KeyLimits | undefined> {
  const own = (await store.listApiKeys()).filter(({ cli, name, tenant }) => cli === true && name === user.name && tenant === user.tenant);
  if (own.length === 0) return undefined;
  const latest = own.reduce((a, b) => (b.createdAt >= a.createdAt ? b : a));
  const all = await Promise.all(own.filter((key) => key === latest || keyState(key, now) === 'valid').map(({ id }) => store.keyLimits(id)));
  function lowest(field: keyof KeyLimits): number | null {
    const given = all.flatMap((limits) => limits[field] ?? []);
    return given.length === 0 ? null : Math.min(...given);
  }
  return {
    requestsPerMinute: lowest('requestsPerMinute'),
    tokensPerMinute: lowest('tokensPerMinute'),
    monthlyTokens: lowest('monthlyTokens'),
  };
}
