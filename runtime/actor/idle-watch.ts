import type { Context, Timer } from './actor.ts';
import type { Protocol } from './protocol.ts';

/** The message counts of an actor. */
export interface MessageCounts {
  readonly runner: { readonly handled: number };
  readonly waiting: number;
}

/**
 * A receive timeout: calls back once, in the actor's turn, whenever the actor has handled no message for `ms` milliseconds.
 *
 * It polls the message count every `ms` milliseconds, which adds no cost to a message but may be up to `ms` late.
 */
export class IdleWatch implements Timer {
  readonly #timer: Timer;
  #handled: number;
  #reported = false;

  constructor(incarnation: Pick<Context<Protocol>, 'every'>, cell: MessageCounts, ms: number, callback: () => void | Promise<void>) {
    this.#handled = cell.runner.handled;
    this.#timer = incarnation.every(ms, () => {
      if (cell.runner.handled !== this.#handled || cell.waiting > 0) {
        this.#handled = cell.runner.handled;
        this.#reported = false;
        return undefined;
      }
      if (this.#reported) return undefined;
      this.#reported = true;
      return callback();
    });
  }

  cancel(): void {
    this.#timer.cancel();
  }
}
