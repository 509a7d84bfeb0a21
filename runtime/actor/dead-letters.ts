import { ActorClosed, ActorCrashed, MailboxFull, type Refusal } from './errors.ts';
import type { Clock } from './host.ts';

/**
 * Why a message was not handled: the mailbox was full; the actor had ended; the actor ended with the message still queued; its handler
 * crashed; or its handler was abandoned after the shutdown timeout.
 */
export type DeadLetterReason = 'full' | 'closed' | 'stopped' | 'crashed' | 'abandoned';

export interface DeadLetter {
  /** The path of the recipient. */
  readonly path: string;
  readonly message: string;
  readonly reason: DeadLetterReason;
  /** The error of the crash. */
  readonly error?: unknown;
  /** Milliseconds since 1970. */
  readonly at: number;
}

const KEPT = 256;

/** Counts all unhandled messages and keeps the last 256, without their payloads, which may be large or secret. */
export class DeadLetters {
  readonly #clock: Clock;
  readonly #onDeadLetter: (letter: DeadLetter, payload: unknown) => void;
  readonly #counts: Record<DeadLetterReason, number> = { full: 0, closed: 0, stopped: 0, crashed: 0, abandoned: 0 };
  readonly #ring: DeadLetter[] = [];
  #total = 0;

  constructor(clock: Clock, onDeadLetter: (letter: DeadLetter, payload: unknown) => void) {
    this.#clock = clock;
    this.#onDeadLetter = onDeadLetter;
  }

  get total(): number {
    return this.#total;
  }

  get counts(): Readonly<Record<DeadLetterReason, number>> {
    return { ...this.#counts };
  }

  /** The most recent dead letters, oldest first. */
  get recent(): readonly DeadLetter[] {
    const start = this.#ring.length < KEPT ? 0 : this.#total % KEPT;
    return [...this.#ring.slice(start), ...this.#ring.slice(0, start)];
  }

  add(letter: Omit<DeadLetter, 'at'>, payload: unknown): void {
    const dated = { ...letter, at: this.#clock.wall() };
    this.#ring[this.#total % KEPT] = dated;
    this.#total++;
    this.#counts[letter.reason]++;
    this.#onDeadLetter(dated, payload);
  }
}

/** The error for an ask that became a dead letter. */
export function refusalFor(reason: DeadLetterReason, path: string, message: string, error: unknown): Refusal {
  if (reason === 'full') return new MailboxFull(path, message);
  return reason === 'crashed' ? new ActorCrashed(path, message, error) : new ActorClosed(path, message);
}
