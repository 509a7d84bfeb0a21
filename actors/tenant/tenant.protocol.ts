import type { Role, TokenSummary } from '#contract/api/access.ts';
import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { ApiKeyRow } from '#store/rows.ts';
import type { DeviceLimits } from '#contract/inference/model-settings.ts';

/** The holder of a valid API key. */
export interface Principal {
  readonly keyId: string;
  readonly tenant: string;
  readonly name: string;
  readonly role: Role;
  /** The key's tenant has `--share-work on`. */
  readonly sharesWork?: true | undefined;
  /** The models that the key may use; absent: all. See `isInScope`. */
  readonly models?: readonly string[] | undefined;
  /** The pool of an autoscaler. */
  readonly pool?: string | undefined;
  /** The caller is an attempt of this job, which acts for the key that submitted it (attempt-key.ts). */
  readonly job?: string;
  /** The device pools to which that job is limited. */
  readonly pools?: readonly string[];
  /** While a fallback answers a request: the limits of the model that the request named. */
  readonly deviceLimits?: DeviceLimits | undefined;
}

export interface NewKey extends Omit<Principal, 'keyId' | 'sharesWork' | 'job' | 'pools' | 'deviceLimits'> {
  /** Absent: the key does not expire. */
  readonly ttlSeconds?: number | undefined;
  readonly session?: true;
  readonly cli?: true;
  readonly issuedBy?: string;
}

export const TenantProtocol = protocol('tenant', {
  /** Null when the key is unknown or revoked. Rejects with UNAUTHENTICATED when it has expired. */
  authenticate: ask<string, Principal | null>(),
  /** Like `authenticate`, but reads the database and updates the cache: it also sees a revocation at another coordinator at once. */
  reauthenticate: ask<string, Principal | null>(),
  /** Returns the new key once. Only its hash is stored. */
  createKey: ask<NewKey, { key: string; row: ApiKeyRow }>(),
  listKeys: ask<void, readonly ApiKeyRow[]>(),
  /** Revokes a key, and the keys that were issued with it. */
  revokeKey: ask<string, boolean>(),
  /** Lets a session expire now, and those that were issued with it. Unlike a revocation, that leaves their jobs and batches running. */
  endSession: ask<string, boolean>(),
  /** Devices of one owner count as one voter, and trusted devices decide alone. */
  createToken: ask<
    {
      name: string;
      uses: number;
      ttlSeconds: number;
      owner?: string;
      temporary?: string | undefined;
      trusted?: boolean;
      builder?: boolean;
      pools?: string[] | undefined;
      issuedBy?: string;
    },
    { id: string; token: string; principal: string; expiresAt: number }
  >(),
  /** The tokens that can still enrol machines. */
  listTokens: ask<void, readonly TokenSummary[]>(),
  /** Revokes a token by its id. False if there is no usable token with that id. */
  revokeToken: ask<string, boolean>(),
});
export type TenantRef = Ref<typeof TenantProtocol>;
