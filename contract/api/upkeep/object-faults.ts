/** An object that cannot be read. */
export interface ObjectFault {
  readonly sha256: string;
  /** What refers to it: `job ID`, `file ID` or `model NAME`. */
  readonly usedBy: readonly string[];
}

export interface ObjectFaults {
  /** The stored bytes do not match the hash. */
  readonly damaged: readonly ObjectFault[];
  /** Objects that are referenced, but missing from the store. */
  readonly missing: readonly ObjectFault[];
}

/** The response of `POST /api/objects/verify`. */
export interface VerifyReport extends ObjectFaults {
  /** The number and the total size of the intact objects. */
  readonly objects: number;
  readonly bytes: number;
}
