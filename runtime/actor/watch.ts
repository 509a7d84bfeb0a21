import type { Termination } from './actor.ts';

/** The actor whose end a `Watch` waits for. */
export interface Watched {
  /** Null until the actor has stopped permanently. */
  readonly termination: Termination | null;
  watch(watch: Watch): void;
  unwatch(watch: Watch): void;
}

/** Waits for the end of another actor and notifies once, unless the watch was ended first. */
export class Watch {
  readonly #target: Watched;
  #onTerminated: ((termination: Termination) => void) | null;

  constructor(target: Watched, onTerminated: (termination: Termination) => void) {
    this.#target = target;
    this.#onTerminated = onTerminated;
  }

  /** Notifies at once if the actor has already ended. */
  begin(): void {
    const { termination } = this.#target;
    if (termination === null) this.#target.watch(this);
    else this.#onTerminated?.(termination);
  }

  end(): void {
    this.#target.unwatch(this);
    // Outgrown tables of the target's set still refer to this watch, and V8 keeps what they reach until a full collection.
    this.#onTerminated = null;
  }

  terminated(termination: Termination): void {
    this.#onTerminated?.(termination);
  }
}
