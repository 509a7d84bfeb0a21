import type { Termination } from './actor.ts';

/** The actor whose end a `Watch` waits for. */
export interface Watched {
  /** Null until the actor has stopped permanently. */
  readonly termination: Termination | null;
  watch(watch: Watch): void;
  unwatch(watch: Watch): void;
}

/** Waits for the end of another actor. Tells it once, or never after it was ended itself. */
export class Watch {
  readonly #target: Watched;
  #onTerminated: ((termination: Termination) => void) | null;

  constructor(target: Watched, onTerminated: (termination: Termination) => void) {
    this.#target = target;
    this.#onTerminated = onTerminated;
  }

  /** Tells it at once when the actor has ended already. */
  begin(): void {
    const { termination } = this.#target;
    if (termination === null) this.#target.watch(this);
    else this.#onTerminated?.(termination);
  }

  end(): void {
    this.#target.unwatch(this);
    // Tables that the target's set has outgrown still name this watch, and V8 keeps what they reach until it collects everything.
    this.#onTerminated = null;
  }

  terminated(termination: Termination): void {
    this.#onTerminated?.(termination);
  }
}
