/**
 * Notifies its listener when a lease may have expired. The database decides with a fenced write whether it really has, so a notification
 * that comes early, twice or never costs only time.
 *
 * An entry is an id and a token. Removing it requires the latest token, so a replaced holder cannot end its successor's entry.
 */
export interface Presence {
  /** Creates, renews or replaces the entry, which is due in `ttlMs` milliseconds. */
  set(id: string, token: string, ttlMs: number): Promise<void>;
  /** Removes the entry without a notification. Returns false if it does not exist or has another token. */
  remove(id: string, token: string): Promise<boolean>;
  /**
   * Sets the only listener. Each due entry is delivered once, never early, and is then removed. Entries that became due before there was a
   * listener are delivered at the next tick.
   *
   * @throws Error if there already is a listener
   */
  onDue(listener: (due: readonly PresenceEntry[]) => void): void;
  /** Drops all entries and stops the timers. Nothing is delivered afterwards. */
  close(): void;
}

export interface PresenceEntry {
  readonly id: string;
  readonly token: string;
}

export interface PresenceRenewal extends PresenceEntry {
  readonly ttlMs: number;
}

/** Returns its argument, so that it can be checked before any state changes. */
export function checkedTtl(ttlMs: number): number {
  if (!Number.isFinite(ttlMs) || ttlMs <= 0) throw new RangeError(`a time to live is a positive number of milliseconds, not ${ttlMs}`);
  return ttlMs;
}
