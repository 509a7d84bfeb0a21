/** Commands report their files several times a second, so an older report comes from a command that has ended or shrunk. */
const REPORT_MS = 2_000;
/** The time in which the files of an ended command are removed and measured again. */
const REMOVAL_MS = 5_000;

/** Chooses the command that ends when the machine's disk limit is exceeded: the one that has written most, and one at a time. */
export class DiskExcess {
  #largest = { bytes: 0, at: -Infinity };
  #endedAt = -Infinity;

  /** @param bytes what the asking command has written */
  mustEnd(bytes: number, isExceeded: boolean, now: number): boolean {
    if (bytes < this.#largest.bytes && now - this.#largest.at < REPORT_MS) return false;
    this.#largest = { bytes, at: now };
    if (!isExceeded || now - this.#endedAt < REMOVAL_MS) return false;
    this.#endedAt = now;
    return true;
  }
}
