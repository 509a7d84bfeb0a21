/** A forward jump of the wall clock by `ms`. Deletions by age ignore it for another `leftMs` of running time. */
export type ClockJump = Readonly<{ ms: number; leftMs: number }>;

export interface ClockRecord {
  /** The wall clock at the last check by any coordinator; 0 before the first. */
  readonly checkedAt: number;
  readonly jumps: readonly ClockJump[];
}

/** No retry, claim or sweep is ever due later than this from now. */
export const MAX_DUE_MS = 7 * 3_600_000;

export interface ClockMethods {
  /** The difference between `at` and the database's clock, in milliseconds. */
  clockSkew(at: number): Promise<number>;
  clockRecord(): Promise<ClockRecord>;
  /** Saves the record only if the stored `checkedAt` still equals `replaces`. */
  saveClockRecord(record: ClockRecord, replaces: number): Promise<void>;
  /** Resets due times beyond `at + MAX_DUE_MS`, which a clock that was ahead has written, to `at`. Schedules recover by themselves. */
  rewindDueTimes(at: number): Promise<void>;
}
