import { Delay } from './delay.ts';
import type { Kernel } from './kernel.ts';

/** A message that an actor handled while it was being examined. The payload is omitted, because it may be large or secret. */
export interface RecordedMessage {
  readonly message: string;
  /** Milliseconds since 1970. */
  readonly at: number;
}

const KEPT = 32;
const RECORDED_MS = 60_000;

/** The last 32 messages of an actor that is being examined. */
export class Recorder {
  /** The oldest first. */
  readonly messages: RecordedMessage[] = [];
  readonly #kernel: Kernel;
  readonly #onEnd: () => void;
  #expiry: Delay | null = null;

  constructor(kernel: Kernel, onEnd: () => void) {
    this.#kernel = kernel;
    this.#onEnd = onEnd;
  }

  note(message: string): void {
    this.messages.push({ message, at: this.#kernel.host.clock.wall() });
    if (this.messages.length > KEPT) this.messages.shift();
  }

  /** Ends the recording a minute from now. */
  extend(): void {
    this.#expiry?.cancel();
    this.#expiry = new Delay(this.#kernel.wheel, RECORDED_MS, this.#onEnd);
  }

  end(): void {
    this.#expiry?.cancel();
    this.#onEnd();
  }
}
