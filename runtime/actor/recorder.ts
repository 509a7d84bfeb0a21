import type { Deliver } from './delivery.ts';
import type { Clock } from './host.ts';

/** A message that an actor handled while it was being examined. The payload is omitted, because it may be large or secret. */
export interface RecordedMessage {
  readonly message: string;
  /** Milliseconds since 1970. */
  readonly at: number;
}

const KEPT = 32;

/** The last 32 messages of an actor that is being examined. */
export class Recorder {
  readonly #clock: Clock;
  readonly #ring: RecordedMessage[] = [];
  #total = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  private note(message: string): void {
    this.#ring[this.#total++ % KEPT] = { message, at: this.#clock.wall() };
  }

  /** Wraps a delivery function so that it records each message first. */
  around(deliver: Deliver, kinds: readonly string[]): Deliver {
    return (handlers, kind, payload) => {
      this.note(kinds[kind] ?? `#${kind}`);
      return deliver(handlers, kind, payload);
    };
  }

  /** The oldest first. */
  get messages(): readonly RecordedMessage[] {
    const start = this.#total <= KEPT ? 0 : this.#total % KEPT;
    return [...this.#ring.slice(start), ...this.#ring.slice(0, start)];
  }
}
