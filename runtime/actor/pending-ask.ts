import { ActorClosed, AskTimeout } from './errors.ts';
import type { Kernel } from './kernel.ts';
import { WheelTimer } from './timer-wheel.ts';

/** The actor that was asked. */
interface Asked {
  readonly path: string;
  readonly kernel: Kernel;
  nameOf(kind: number): string;
}

interface Question {
  readonly cell: Asked;
  readonly kind: number;
  readonly payload: unknown;
  readonly timeoutMs: number;
}

/** What the handler of an ask returns to defer its reply. */
export const LATER = Symbol('answered later');

/** An ask that awaits its reply. It is also the timer of its deadline. The first outcome counts, and later ones are ignored. */
export class PendingAsk extends WheelTimer {
  /** The payload, which travels through the mailbox inside the ask. */
  readonly payload: unknown;
  /** The caller's total timeout. */
  readonly timeoutMs: number;
  readonly #cell: Asked;
  readonly #kind: number;
  readonly #resolve: (value: unknown) => void;
  readonly #reject: (error: unknown) => void;

  constructor(asked: Question, resolve: (value: unknown) => void, reject: (error: unknown) => void) {
    super();
    this.payload = asked.payload;
    this.#cell = asked.cell;
    this.#kind = asked.kind;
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
    this.#reject(new AskTimeout(this.#cell.path, this.#cell.nameOf(this.#kind), this.timeoutMs));
  }

  override abandon(): void {
    this.#reject(new ActorClosed(this.#cell.path, this.#cell.nameOf(this.#kind)));
  }
}
