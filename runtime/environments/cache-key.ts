import { sha256Hex } from '../identity/digest.ts';

/** The name under which an agent caches a tenant's environment, and reports it to placement. */
export function cacheKeyOf(tenant: string, id: string): string {
  return sha256Hex(Buffer.from(`${id} ${tenant}`)).slice(0, 32);
}
