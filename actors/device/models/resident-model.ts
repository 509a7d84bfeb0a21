import type { ResourceClaim } from '#actors/services/scheduling/machine-ledger.ts';
import type { EvictionTerms, MemoryClaimant, Urgency } from '#actors/services/scheduling/memory-rule.ts';
import type { MemoryGrant } from './load-choices.ts';
import type { BytesByPool } from './memory-pools.ts';

/** A model that holds memory on a device. `yielding`: its eviction was requested. `leaving`: it is being unloaded. */
export interface Resident {
  bytesByPool: BytesByPool;
  /** `bytesByPool` plus the overhead of the model's process, as it is in the ledger. */
  claim?: ResourceClaim;
  readonly grant: Omit<MemoryGrant, 'bytesByPool'>;
  state: 'loading' | 'ready' | 'yielding' | 'leaving';
  /** The number of running generations. */
  busy: number;
  /** The order of last use: greater is more recent. */
  used: number;
  /** The pool refused to unload the model, and its use has not changed since. */
  hasRefusedEviction: boolean;
  /** The load has finished. Earlier readings are assumed not to include the model, whose download may take minutes. */
  isLoaded: boolean;
  terms?: EvictionTerms;
  evictedFor?: MemoryClaimant | undefined;
}

/** The terms may be a second old, so the model's pool makes the final decision. Only a load that has no other machine interrupts work. */
export function mayEvict({ busy, terms }: Resident, { claimant = 'request', waits = false }: Urgency): boolean {
  if (busy === 0 && (claimant === 'request' || terms === undefined)) return true;
  return (busy === 0 || waits) && terms?.givesWayTo.includes(claimant) === true;
}

export function claimsOf(models: readonly (readonly [string, Resident])[]): ResourceClaim[] {
  return models.flatMap(([, { claim }]) => claim ?? []);
}
