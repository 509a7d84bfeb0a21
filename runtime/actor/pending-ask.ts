import { ActorClosed, AskTimeout } from './errors.ts';
import type { Kernel } from './kernel.ts';
import { WheelTimer } from './timer-wheel.ts';

/** The actor that was asked. */
interface Asked {
  readonly path: string;
  readonly kernel: Kernel;
}

interface Question {
  readonly cell: Asked;
  /** The name of the message. */
  readonly name: string;
  readonly timeoutMs: number;
}

/** What the handler of an ask returns to defer its reply. */
export const LATER = Symbol('answered later');

/** An ask that awaits its reply. It is also the timer of its deadline. The first outcome counts, and later ones are ignored. */
export class PendingAsk extends WheelTimer {
  /** The caller's total timeout. */
  readonly timeoutMs: number;
  readonly #cell: Asked;
  readonly #name: string;
  readonly #resolve: (value: unknown) => void;
  readonly #reject: (error: unknown) => void;

  constructor(asked: Question, resolve: (value: unknown) => void, reject: (error: unknown) => void) {
    super();
    this.#cell = asked.cell;
    this.#name = asked.name;
    this.timeoutMs = asked.timeoutMs;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  resolve(value: unknown): void {
    if (value === LATER) return;
    this.#cell.kernel.wheel.cancel(this);
    this.#resolve(value);
  }

  reject(error: unknown): void {
    this.#cell.kernel.wheel.cancel(this);
    this.#reject(error);
  }

  override expire(): void {
    this.#reject(new AskTimeout(this.#cell.path, this.#name, this.timeoutMs));
  }

  override abandon(): void {
    this.#reject(new ActorClosed(this.#cell.path, this.#name));
  }
}
