import type { MemoryUse } from '#actors/services/scheduling/machine-ledger.ts';

/** The maximum age of a reading when it arrives: drivers are polled every 5 s, and the agent reads the result within a second. */
const READING_AGE_MS = 6_000;

/**
 * Maintains the ledger's estimate of what other programs use of the main memory or of one GPU: the machine's reading minus the grid's
 * share. It is unknown whether the reading already includes a recent allocation by the grid, so the estimate changes only if it is wrong in
 * both cases. Times are monotonic, in ms.
 */
export class ForeignUse {
  readonly #use: MemoryUse;
  #gridMiB = 0;
  #reading: number | null | undefined;
  /** The grid's recent shares, the smallest and oldest first. */
  #recentShares: { readonly mib: number; readonly until: number }[] = [];
  /** The grid's share changed shortly before the last reading, so the figure may be too high. */
  isInDoubt = false;

  constructor(use: MemoryUse) {
    this.#use = use;
  }

  /** 0 before the first heartbeat: the reading in the hello includes the models of an earlier session, which must fit again. */
  get mib(): number {
    return this.#reading === undefined ? 0 : this.#use.foreignMiB;
  }

  /** Sets the grid's share. */
  setGridShare(mib: number, now: number): void {
    if (mib === this.#gridMiB) return;
    this.#recentShares = this.#recentShares.filter((then) => then.mib < this.#gridMiB && now - then.until < READING_AGE_MS);
    this.#recentShares.push({ mib: this.#gridMiB, until: now });
    this.#gridMiB = mib;
  }

  /** `usedMiB` is null if the machine cannot measure it. */
  read(usedMiB: number | null, now: number): void {
    const lately = this.#recentShares.find(({ until }) => now - until < READING_AGE_MS);
    const shown = Math.min(this.#gridMiB, lately?.mib ?? this.#gridMiB);
    // A repeated reading would count the memory that the grid has just freed as foreign.
    if (usedMiB !== this.#reading || lately === undefined)
      this.#use.foreignMiB = usedMiB === null ? 0 : Math.max(0, usedMiB - this.#gridMiB, Math.min(this.mib, usedMiB - shown));
    this.#reading = usedMiB;
    this.isInDoubt = lately !== undefined && this.mib > 0;
  }
}
