/** The result of a run. */
export interface Outcome {
  /** The same seed gives the same hash: the run can be replayed. */
  readonly hash: string;
  /** Event counts, which show how much the run covered. */
  readonly steps: number;
  readonly virtualMs: number;
  /** How often some events occurred that a scenario is meant to cover. */
  readonly events?: Readonly<Record<string, number>>;
  /** The invariants that were violated. */
  readonly violations: readonly string[];
  /** The last events before the end, if requested. */
  readonly recent: readonly string[];
}

export interface WorldOptions {
  /** How many of the last events to keep as text. */
  readonly keep?: number;
}

/** A scenario with faults, determined by a seed alone, and its invariants. */
export type World = (seed: number, options?: WorldOptions) => Promise<Outcome>;

/** Collects invariant violations, each once, up to a limit. */
export class Violations {
  readonly #found = new Set<string>();

  add(what: string): void {
    if (this.#found.size < 20) this.#found.add(what);
  }

  get list(): readonly string[] {
    return [...this.#found];
  }

  get any(): boolean {
    return this.#found.size > 0;
  }
}
