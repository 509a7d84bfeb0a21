import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { ApiKeyRow, EnrolmentTokenRow } from '#store/rows.ts';

/** Who asks: the answer of every door's first question. */
export interface Principal {
  readonly keyId: string;
  readonly tenant: string;
  readonly name: string;
  readonly role: 'admin' | 'submitter';
}

/** An enrolment token without its secret. */
export interface TokenSummary extends Omit<EnrolmentTokenRow, 'hash'> {
  readonly id: string;
}

export const TenantProtocol = protocol('tenant', {
  /** Null when the key is unknown or revoked. */
  authenticate: ask<string, Principal | null>(),
  /** Like `authenticate`, but reads the database and updates the cache: it also sees a revocation at another coordinator at once. */
  reauthenticate: ask<string, Principal | null>(),
  /** The new key itself is answered once and stored only as a hash. */
  createKey: ask<{ tenant: string; name: string; role: 'admin' | 'submitter' }, { key: string; row: ApiKeyRow }>(),
  listKeys: ask<void, readonly ApiKeyRow[]>(),
  revokeKey: ask<string, boolean>(),
  /** Devices of one owner are one voice; trusted ones decide. */
  createToken: ask<
    { name: string; uses: number; ttlSeconds: number; owner?: string; trusted?: boolean },
    { token: string; expiresAt: number }
  >(),
  /** Those that still let machines in. */
  listTokens: ask<void, readonly TokenSummary[]>(),
  /** By its id. False when there is none that lets machines in. */
  revokeToken: ask<string, boolean>(),
});
export type TenantRef = Ref<typeof TenantProtocol>;
