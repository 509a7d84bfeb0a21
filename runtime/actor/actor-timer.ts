import type { Timer } from './actor.ts';
import type { Kernel } from './kernel.ts';
import type { Callback } from './runner.ts';
import { WheelTimer } from './timer-wheel.ts';

/** The actor that runs a timer's callback. */
export interface TimerOwner {
  readonly path: string;
  readonly kernel: Kernel;
  post(callback: Callback): void;
}

interface ActorTimerOptions {
  readonly ms: number;
  readonly repeats: boolean;
  /** Called when the timer will not fire again. */
  forget(timer: ActorTimer): void;
}

/** A one-shot or repeating callback that runs in an actor's turn. A repeating timer that is still queued is not queued again. */
export class ActorTimer extends WheelTimer implements Timer, Callback {
  readonly activity = 'timer';
  readonly #cell: TimerOwner;
  readonly #callback: () => void | Promise<void>;
  readonly #options: ActorTimerOptions;
  #cancelled = false;
  #posted = false;

  constructor(cell: TimerOwner, callback: () => void | Promise<void>, options: ActorTimerOptions) {
    super();
    if (!Number.isFinite(options.ms) || (options.repeats && options.ms <= 0))
      throw new RangeError(`${cell.path}: a timer of ${options.ms} ms`);
    this.#cell = cell;
    this.#callback = callback;
    this.#options = options;
  }

  arm(): void {
    if (this.#options.ms <= 0) this.expire();
    else this.#cell.kernel.wheel.schedule(this, this.#options.ms);
  }

  cancel(): void {
    if (this.#cancelled) return;
    this.#cancelled = true;
    this.#cell.kernel.wheel.cancel(this);
    this.#options.forget(this);
  }

  override expire(): void {
    if (this.#options.repeats) this.#rearm();
    if (this.#posted) return;
    this.#posted = true;
    this.#cell.post(this);
  }

  run(): void | Promise<void> {
    this.#posted = false;
    if (this.#cancelled) return;
    if (!this.#options.repeats) this.#options.forget(this);
    return this.#callback();
  }

  /** Keeps the phase of the first tick, and skips missed ticks. */
  #rearm(): void {
    const { ms } = this.#options;
    const late = this.#cell.kernel.host.clock.now() - this.due;
    this.#cell.kernel.wheel.schedule(this, ms - (late % ms));
  }
}
