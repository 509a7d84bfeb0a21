/** The maximum age of a reading when it arrives: drivers are polled every 5 s, and the agent reads the result within a second. */
const READING_AGE_MS = 6_000;

/**
 * How much of one memory pool other programs use: the machine's total reading minus the grid's share. It is unknown whether the reading
 * already includes a recent allocation by the grid, so the figure moves only as far as both cases require. Times are monotonic, in ms.
 */
export class ForeignUse {
  #bytes = 0;
  #ours = 0;
  #isInDoubt = false;
  /** The grid's recent shares, the smallest and oldest first. */
  #before: { readonly bytes: number; readonly until: number }[] = [];

  get bytes(): number {
    return this.#bytes;
  }

  /** The grid's share changed shortly before the last reading, so the figure may be too high. */
  get isInDoubt(): boolean {
    return this.#isInDoubt;
  }

  /** Sets the grid's share: the memory of loaded models and jobs. */
  ours(bytes: number, now: number): void {
    if (bytes === this.#ours) return;
    this.#before = this.#before.filter((then) => then.bytes < this.#ours && now - then.until < READING_AGE_MS);
    this.#before.push({ bytes: this.#ours, until: now });
    this.#ours = bytes;
  }

  /** Reassigns bytes that were counted as foreign, but belong to the grid. */
  recognise(bytes: number): void {
    this.#bytes = Math.max(0, this.#bytes - bytes);
  }

  /** Applies a reading. `used` is null if the machine cannot measure it. */
  read(used: number | null, now: number): void {
    const lately = this.#before.find(({ until }) => now - until < READING_AGE_MS);
    const shown = Math.min(this.#ours, lately?.bytes ?? this.#ours);
    this.#bytes = used === null ? 0 : Math.max(0, used - this.#ours, Math.min(this.#bytes, used - shown));
    this.#isInDoubt = lately !== undefined && this.#bytes > 0;
  }
}
