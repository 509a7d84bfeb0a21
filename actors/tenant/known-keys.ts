import { sha256 } from '#runtime/identity/digest.ts';

import { secretHash } from './key.ts';
import type { Principal } from './tenant.protocol.ts';

/** A key is looked up in the database again after this long, so revoking takes effect within it on every coordinator. */
const KNOWN_MS = 5_000;
/** Limits the cache, so that guessed keys cannot fill the memory. */
const MAX_KEYS = 10_000;

/**
 * A cache of recently authenticated keys. The TenantActor writes it. The gateway reads it directly, which saves an ask on each request of a
 * busy client.
 */
export class KnownKeys {
  readonly #byHash = new Map<string, { readonly principal: Principal; readonly until: number }>();
  /** The hashes of recently presented keys. */
  readonly #hashes = new Map<string, string>();

  hashOf(key: string): string {
    const known = this.#hashes.get(key);
    if (known !== undefined) return known;
    const hash = secretHash(key, sha256);
    if (this.#hashes.size >= MAX_KEYS) this.#hashes.clear();
    this.#hashes.set(key, hash);
    return hash;
  }

  /** Undefined for a key that has to be looked up. */
  find(key: string, now: number): Principal | undefined {
    const hash = this.#hashes.get(key);
    const known = hash === undefined ? undefined : this.#byHash.get(hash);
    return known !== undefined && known.until > now ? known.principal : undefined;
  }

  /**
   * @param principal null: the key is not valid
   * @param validMs the time until the key expires
   */
  remember(hash: string, principal: Principal | null, now: number, validMs = Infinity): void {
    if (principal === null) return void this.#byHash.delete(hash);
    if (this.#byHash.size >= MAX_KEYS) this.#byHash.clear();
    this.#byHash.set(hash, { principal, until: now + Math.min(KNOWN_MS, validMs) });
  }

  /** Clears the cache after a revocation, or a change of what keys may do. */
  forgetAll(): void {
    this.#byHash.clear();
  }
}
