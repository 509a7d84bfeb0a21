import type { Storage } from '../app/storage.ts';

/** The grid's public key as this browser stored it: trust on first use, and a warning when it changes. */
export interface PinnedKey {
  /**
   * Compares a key with the stored one. `first` stores the key; `changed` keeps the old one, so that the warning stays until the user
   * trusts the new key.
   */
  see(key: string): 'first' | 'same' | 'changed';
  /** Pins this key. */
  trust(key: string): void;
}

const NAME = 'corpgrid.grid-key';

/** `storage` must not throw: see `tolerantStorage`. */
export function createPinnedKey(storage: Pick<Storage, 'getItem' | 'setItem'>): PinnedKey {
  const trust = (key: string): void => storage.setItem(NAME, key);
  return {
    see(key) {
      const pinned = storage.getItem(NAME);
      if (pinned === null) trust(key);
      return pinned === null ? 'first' : pinned === key ? 'same' : 'changed';
    },
    trust,
  };
}
